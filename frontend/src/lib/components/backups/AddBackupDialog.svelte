<!-- Adds a backup in two steps. No password is shown or asked for until the target has passed its check. -->
<script lang="ts">
	import { api, type BackupCheck } from '$lib/api';
	import { emptyTarget, newPassword, scheduleOf, toOptions, toTarget } from '$lib/format/backups';
	import { addBackup } from '$lib/state/backups';
	import { live } from '$lib/state/live.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { Submission } from '$lib/state/submission.svelte';
	import Details from '../Details.svelte';
	import Dialog from '../Dialog.svelte';
	import ErrorNotice from '../ErrorNotice.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Notice from '../Notice.svelte';
	import Secret from '../Secret.svelte';
	import TextField from '../TextField.svelte';
	import RecoverySheet from './RecoverySheet.svelte';
	import ScheduleFields from './ScheduleFields.svelte';
	import TargetFields from './TargetFields.svelte';

	const { onclose }: { onclose: () => void } = $props();
	const id = $props.id();

	/** It stays the same after a failure, because the sheet may be printed already. */
	const generatedPassword = newPassword();
	const submission = new Submission();
	let name = $state('');
	let place = $state(emptyTarget(live.me ?? ''));
	let schedule = $state(scheduleOf());
	let appendOnly = $state(false);
	let existingPassword = $state('');
	let takesOver = $state(false);
	let lacksBucket = $state(false);
	/** A check that has passed, but found the folder on the disk of the files. */
	let doubtfulCheck = $state.raw<BackupCheck | null>(null);
	let passedCheck = $state.raw<BackupCheck | null>(null);
	/** The command that allows the folder, after a check has refused it. */
	let permission = $state.raw<{ machine: string; command: string } | null>(null);

	const defaultName = $derived(place.kind === 'bucket' ? 'cloud' : 'usb');
	const isExisting = $derived(passedCheck?.state === 'repository');
	const proposal = $derived({
		name: name.trim().replace(/\s+/g, '-') || defaultName,
		...toTarget(place),
		every_secs: schedule.everySecs,
		append_only: appendOnly,
		options: { ...toOptions(schedule), take_over: takesOver }
	});

	async function check(createsBucket = false): Promise<void> {
		const { machine } = place;
		const checked = proposal;
		clearOutcome();
		const result = await api.backups.check(createsBucket ? { ...checked, create_bucket: true } : checked);
		if (proposal !== checked) throw new Error('The form was changed during the check. Check again.');
		if (result.command) permission = { machine, command: result.command };
		else if (result.state === 'unusable') throw new Error(`This place cannot be used: ${result.problem}`);
		else if (result.lacks_bucket) lacksBucket = true;
		else if (result.is_on_data_disk) doubtfulCheck = result;
		else passedCheck = result;
	}

	async function add(): Promise<void> {
		const { s3, ...backup } = proposal;
		const password = isExisting ? existingPassword.trim() : generatedPassword;
		await addBackup({ ...backup, secrets: { password, s3 } });
		onclose();
	}

	function back(): void {
		passedCheck = null;
		takesOver = false;
		clearOutcome();
	}

	function clearOutcome(): void {
		permission = null;
		lacksBucket = false;
		doubtfulCheck = null;
		submission.error = null;
	}

	function useAnyway(): void {
		passedCheck = doubtfulCheck;
		doubtfulCheck = null;
	}

	const onsubmit = submission.handler(() => (passedCheck ? add() : check()));
	const createBucket = submission.handler(() => check(true));
</script>

<Dialog title="Add a backup" busy={submission.busy} {onclose}>
	<form id="{id}-form" class="grid" oninput={clearOutcome} {onsubmit}>
		{#if !passedCheck}
			<TargetFields bind:form={place} />
			<Details label="Name, schedule and limits">
				<TextField label="Name of the backup" maxlength={40} placeholder={defaultName} hint="Letters from a to z, digits and dashes." bind:value={name} />
				<ScheduleFields bind:form={schedule} {appendOnly} />
				<label class="choice"><input type="checkbox" bind:checked={appendOnly} />Append only: never delete old snapshots</label>
			</Details>
			{#if place.kind === 'bucket' && schedule.samplePercent > 0}
				<p class="hint">Checks download {schedule.samplePercent} % each month, which a provider may bill.</p>
			{/if}
		{:else}
			<p tabindex="-1" {@attach (line) => line.focus()}>
				{#if isExisting}This place already has a backup. Enter its password to continue it.
				{:else}Without this password, the backup cannot be read. <strong>It is shown only now.</strong>{/if}
			</p>
			{#each passedCheck.warnings as text (text)}<Notice tone="info" {text} />{/each}
			{#if isExisting}
				<TextField label="Password of the backup" required bind:value={existingPassword} />
				<p class="muted">If another cluster wrote it, <a href={OWNER_PAGES.restore}>restore it first</a>. Otherwise its newest snapshot will lack that cluster's files.</p>
				<label class="choice"><input type="checkbox" bind:checked={takesOver} />Continue it without a restore</label>
				<RecoverySheet check={passedCheck} />
			{:else}
				<RecoverySheet check={passedCheck} password={generatedPassword} />
				<label class="choice"><input type="checkbox" required />I have a copy of this sheet outside KeplerFS</label>
			{/if}
		{/if}
	</form>
	<ErrorNotice text={submission.error} />
	{#if lacksBucket}
		<div class="grid tight" {@attach (step) => step.scrollIntoView({ block: 'nearest' })}>
			<ErrorNotice text="The server has no bucket of this name. Check its spelling, or create it." />
			<p><button class="button" onclick={createBucket}>Create the bucket</button></p>
		</div>
	{/if}
	{#if doubtfulCheck}
		<div class="grid tight" role="alert" {@attach (step) => step.scrollIntoView({ block: 'nearest' })}>
			<Notice tone="warn" text="This folder is on the same disk as your files, and would be lost with them. Is the backup disk mounted?" />
			<p><button class="button" onclick={useAnyway}>Use this folder anyway</button></p>
		</div>
	{/if}
	{#if permission}
		<div class="grid tight" role="status" {@attach (step) => step.scrollIntoView({ block: 'nearest' })}>
			<Notice tone="info" text="Allow this folder on {permission.machine} first, and then check again. The command restarts KeplerFS there." />
			<Secret label="Run on {permission.machine}" text={permission.command} />
		</div>
	{/if}
	{#snippet help()}<GuideLink page="BACKUP" text="Help" />{/snippet}
	{#snippet actions()}
		<button class="button" disabled={submission.busy} onclick={passedCheck ? back : onclose}>{passedCheck ? 'Back' : 'Cancel'}</button>
		<button class="button primary" form="{id}-form" disabled={submission.busy}>
			{#if submission.busy}Connecting…{:else if passedCheck}Start the backup{:else}Check and continue{/if}
		</button>
	{/snippet}
</Dialog>
