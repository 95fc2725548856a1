<!-- One backup: its state, its running task and its actions. -->
<script lang="ts">
	import { api, type BackupInfo, type BackupTask } from '$lib/api';
	import { faultsOf, scheduleOf, TASK_WORDS, toChange } from '$lib/format/backups';
	import { ago, bytes, plural } from '$lib/format/format';
	import { period } from '$lib/format/history';
	import { visible } from '$lib/format/names';
	import { live } from '$lib/state/live.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { settings } from '$lib/state/settings.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import ErrorNotice from '../ErrorNotice.svelte';
	import Icon from '../Icon.svelte';
	import Menu, { type MenuItem } from '../Menu.svelte';
	import Notice from '../Notice.svelte';
	import ScheduleFields from './ScheduleFields.svelte';

	const { backup, onchange }: { backup: BackupInfo; onchange: () => Promise<void> } = $props();

	const { name, last, running } = $derived(backup);
	const passedCheck = $derived(backup.attempts.find(({ task, error }) => task === 'check' && !error));
	const submission = new Submission();
	let dialog = $state<'change' | 'check' | 'remove' | null>(null);
	let schedule = $state(scheduleOf());

	const queue = (task: BackupTask) => submission.run(() => api.backups.queue(name, task).then(onchange));
	const cancel = () => submission.run(() => api.backups.cancel(name).then(onchange));

	function edit(): void {
		schedule = scheduleOf(backup);
		dialog = 'change';
	}

	function onclose(): void {
		dialog = null;
		void onchange();
	}

	const menu = (): MenuItem[] => [
		{ label: 'Change…', icon: 'settings', run: edit },
		{ label: 'Check for damage…', icon: 'shield', run: () => (dialog = 'check') },
		{ label: 'Delete expired snapshots', icon: 'history', may: !backup.append_only, run: () => void queue('prune') },
		{ label: 'Remove…', icon: 'trash', danger: true, run: () => (dialog = 'remove') }
	];
</script>

<li class="grid tight" data-backup={name}>
	<div class="row wrap">
		<div class="description">
			<h3>{name}</h3>
			<p class="hint">{backup.target}</p>
		</div>
		<div class="row">
			{#if running || backup.queued.length > 0}<button class="button small" disabled={submission.busy} onclick={cancel}>Stop</button>
			{:else}<button class="button small" disabled={submission.busy} onclick={() => queue('run')}>Back up now</button>{/if}
			<a class="button small" href="{OWNER_PAGES.restore}?backup={encodeURIComponent(name)}"><Icon name="restore" size={16} />Restore…</a>
			<Menu label="Actions for {name}" items={menu} />
		</div>
	</div>
	<dl class="facts">
		<dt>Last backup</dt>
		<dd>{last ? `${ago(last.time, live.now)}, ${plural(last.files, 'file')}, ${bytes(last.bytes, settings.units)}` : 'none has finished yet'}</dd>
		<dt>Runs</dt>
		<dd>every {period(backup.every_secs).replace(/^1 /, '')}{backup.append_only ? ', append only' : ''}</dd>
		{#if backup.options?.excludes?.length}
			<dt>Leaves out</dt>
			<dd>{visible(backup.options.excludes.join(', '))}</dd>
		{/if}
		{#if passedCheck}
			<dt>Last check</dt>
			<dd>{ago(passedCheck.ended_at, live.now)}, every snapshot was intact</dd>
		{/if}
	</dl>
	{#if running}
		{@const { activity } = TASK_WORDS[running.task]}
		<progress class="thick" aria-label={activity} max={running.total || 1} value={running.done}></progress>
		<p class="hint number">{activity} on {running.node}: {bytes(running.bytes, settings.units)} transferred. You can leave this page.</p>
	{/if}
	{#each backup.queued as task (task)}<p class="hint">A {TASK_WORDS[task].noun} is waiting to start.</p>{/each}
	{#each [...faultsOf(backup), ...(backup.warnings ?? [])] as text (text)}<Notice tone="warn" {text} />{/each}
	{#each last?.skipped_files ?? [] as file, index (index)}<p class="hint break">{visible(file.name)}: {file.problem}</p>{/each}
	<ErrorNotice text={submission.error} />

	{#if dialog === 'change'}
		<ActionDialog title="Change {name}" label="Save" action={() => api.backups.update(name, toChange(schedule))} {onclose}>
			<ScheduleFields bind:form={schedule} appendOnly={backup.append_only} />
			<p class="hint">To change the place or its keys, remove the backup and add it again.</p>
		</ActionDialog>
	{:else if dialog === 'check'}
		<ActionDialog title="Check {name} for damage?" label="Check" action={() => api.backups.queue(name, 'check')} {onclose}>
			<p>This reads the whole backup. A provider may bill that download.</p>
		</ActionDialog>
	{:else if dialog === 'remove'}
		<ActionDialog title="Remove {name}?" label="Remove" danger action={() => api.backups.remove(name)} {onclose}>
			<p>No further backups are made. The existing ones stay at {backup.target}.</p>
			<p><strong>To restore from them, you will need the recovery sheet.</strong></p>
		</ActionDialog>
	{/if}
</li>

<style>
	h3 {
		font-size: 1.07rem;
	}
	.facts {
		row-gap: 2px;
	}
</style>
