<!-- Restores from the repository that a recovery sheet names. Its secrets stay in this component. -->
<script lang="ts">
	import { api, type BackupSnapshots, type BackupSource } from '$lib/api';
	import { emptyTarget, toTarget } from '$lib/format/backups';
	import { live } from '$lib/state/live.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import ErrorNotice from '../ErrorNotice.svelte';
	import SettingChange from '../SettingChange.svelte';
	import TextField from '../TextField.svelte';
	import OtherMachineNotice from './OtherMachineNotice.svelte';
	import RestoreForm from './RestoreForm.svelte';
	import TargetFields from './TargetFields.svelte';

	let place = $state(emptyTarget(live.me ?? ''));
	let password = $state('');
	let repository = $state.raw<{ source: BackupSource; listing: BackupSnapshots } | null>(null);
	const submission = new Submission();

	const onsubmit = submission.handler(async () => {
		const { target, s3 } = toTarget(place);
		const source = { backup: target, secrets: { password: password.trim(), s3 } };
		repository = { source, listing: await api.backups.snapshots(source) };
	});
</script>

{#if repository}
	<p class="row wrap break"><code>{repository.source.backup}</code><button class="button small" onclick={() => (repository = null)}>Change</button></p>
	<RestoreForm {...repository} />
{:else}
	<p class="muted">Take the place and the password from your recovery sheet. The backup is only read.</p>
	<form class="card" {onsubmit}>
		<div class="body grid">
			<TargetFields bind:form={place} />
			{#if place.kind === 'disk' && place.machine !== live.me}
				<OtherMachineNotice machine={place.machine} />
			{:else}
				{#if place.kind === 'disk' && place.folder.trim()}
					<p>On a new machine, allow the folder first. If it has other backup folders, list them too, with commas.</p>
					<SettingChange machine={place.machine} name="BACKUP_DIRS" value={place.folder.trim()} addsFolder />
				{/if}
				<TextField label="Password of the backup" required hint="With its dashes." bind:value={password} />
				<ErrorNotice text={submission.error} />
				<p><button class="button primary" disabled={submission.busy}>{submission.busy ? 'Opening…' : 'Open the backup'}</button></p>
			{/if}
		</div>
	</form>
{/if}
