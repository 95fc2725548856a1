<!-- Shows what a restore from a backup would change, and then runs it. Closing the dialog stops the restore. -->
<script lang="ts">
	import { onDestroy, onMount } from 'svelte';
	import { beforeNavigate } from '$app/navigation';
	import type { BackupSnapshotRestore, Progress } from '$lib/api';
	import { forBrowser } from '$lib/format/advice';
	import { describeSettings } from '$lib/format/backups';
	import { bytes, count, plural } from '$lib/format/format';
	import { minute } from '$lib/format/history';
	import { folder, folderHref, isFolder, visible } from '$lib/format/names';
	import { restoreBackup, type RestoreReport } from '$lib/state/backups';
	import { explain } from '$lib/state/explain';
	import { Remote } from '$lib/state/remote.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { work } from '$lib/state/work.svelte';
	import Dialog from '../Dialog.svelte';
	import ErrorNotice from '../ErrorNotice.svelte';
	import Problems from '../history/Problems.svelte';
	import NodeText from '../NodeText.svelte';
	import Notice from '../Notice.svelte';

	const { request, onclose }: { request: BackupSnapshotRestore; onclose: () => void } = $props();

	const ACTION_NOTES = { create: '', replace: ' (replaced)', repair: ' (repaired)' };
	const NO_PROGRESS: Progress = { done: 0, total: 0 };

	let progress = $state.raw(NO_PROGRESS);
	let result = $state.raw<RestoreReport | null>(null);
	const onProgress = (now: Progress) => (progress = now);
	const preview = new Remote((signal) => restoreBackup({ ...request, dry_run: true }, onProgress, signal));
	const submission = new Submission();
	const abort = new AbortController();

	const changes = $derived(preview.value?.changes ?? []);
	const listedFiles = $derived(changes.filter(({ name }) => !isFolder(name)).length);
	const destination = $derived(request.to ?? request.path ?? '');
	const restoredFolder = $derived(changes.some(({ name }) => name === destination) ? folder(destination) : destination);
	const hasWork = $derived.by(() => {
		const plan = preview.value?.plan;
		// A whole restore also lets this cluster continue the backup of another one.
		return changes.length > 0 || (plan?.with_settings && (!!plan.new_users || plan.has_new_settings || !plan.snapshot.own));
	});
	const size = (value: number) => bytes(value, settings.units);

	const restore = submission.handler(async () => {
		progress = NO_PROGRESS;
		result = await work.track({ title: 'Restoring from a backup' }, () => restoreBackup(request, onProgress, abort.signal));
	});

	onMount(() => preview.start());
	onDestroy(() => {
		if (submission.busy) toasts.show('The restore was stopped. The files that were restored so far stay restored.');
		abort.abort();
	});
	beforeNavigate(({ cancel }) => {
		if (submission.busy) cancel();
	});
</script>

{#snippet remarks({ warnings, kept, problems, total }: RestoreReport)}
	{#each warnings as text, index (index)}<Notice tone="warn" {text} />{/each}
	{#if kept > 0}
		<Notice
			tone="warn"
			text="{plural(kept, 'file has', 'files have')} changed since, and will not be touched. For the earlier content, go back and tick “Replace files that have changed since”, or fill in “Restore to”."
		/>
	{/if}
	{#if total.failed > kept}
		<Problems problems={new Map([...problems].map(([name, problem]) => [name, forBrowser(problem)]))} failed={total.failed - kept} verb="restored" />
	{/if}
{/snippet}

<Dialog title="Restore {visible(request.path ?? 'all files')}" subject={visible(request.path ?? '')} busy={submission.busy} {onclose}>
	{#if result}
		{@const { total } = result}
		{@const andSettings = total.settings > 0 ? ` and ${plural(total.settings, 'setting')}` : ''}
		<div role="status"><Notice tone={total.failed > 0 ? 'warn' : 'good'} text="Restored {plural(total.restored, 'file')}{andSettings}." /></div>
		{@render remarks(result)}
		{#if total.to_do?.length}
			<details class="further" open>
				<summary>Left to do</summary>
				<ul class="grid tight break steps">
					{#each total.to_do as step (step)}<li><NodeText text={forBrowser(step)} /></li>{/each}
				</ul>
			</details>
			<p class="hint">Backups, alerts and https are also under Manage.</p>
		{/if}
	{:else if preview.error}
		<ErrorNotice text={explain(preview.error)} />
	{:else if submission.busy || !preview.value}
		<p role="status">{submission.busy ? 'Restoring. Keep this page open until it ends.' : 'Checking what will change…'}</p>
		<progress class="thick" aria-label="Progress" max={progress.total || 1} value={progress.done}></progress>
		{#if progress.total > 0}<p class="hint number">{size(progress.done)} of {size(progress.total)}</p>{/if}
	{:else}
		{@const { plan, total } = preview.value}
		<p role="status"><strong>{plural(total.restored, 'file')} will come back.</strong> {plan?.with_settings ? describeSettings(plan) : ''}</p>
		<dl class="facts">
			<dt>Snapshot</dt>
			<dd>{minute(total.time)}</dd>
			<dt>Already there</dt>
			<dd>{plural(total.unchanged, 'file')}</dd>
			{#if total.replaced}
				<dt>To be replaced</dt>
				<dd>{plural(total.replaced, 'file')}</dd>
			{/if}
			{#if plan}
				<dt>Room</dt>
				<dd>{size(plan.needed_bytes)} needed{typeof plan.free_bytes === 'number' ? `, ${size(plan.free_bytes)} free` : ''}</dd>
			{/if}
			{#if plan?.sets_redundancy}
				<dt>Redundancy</dt>
				<dd>changes to {plan.redundancy}, as in the old cluster</dd>
			{/if}
		</dl>
		{@render remarks(preview.value)}
		{#if changes.length > 0}
			<details class="further" open={changes.length <= 10}>
				<summary>The files</summary>
				<ul class="break">
					{#each changes as { name, action }, index (index)}<li><span translate="no">{visible(name)}</span><span class="muted">{ACTION_NOTES[action]}</span></li>{/each}
					{#if total.restored > listedFiles}<li class="muted">and {count(total.restored - listedFiles)} more</li>{/if}
				</ul>
			</details>
		{/if}
		<ErrorNotice text={submission.error && `The restore did not finish: ${submission.error}. It is safe to start it again.`} />
	{/if}
	{#snippet actions()}
		{#if result}
			<button class="button" onclick={onclose}>Close</button>
			<a class="button primary" href={folderHref(restoredFolder)} {@attach (link) => link.focus()}>Open the folder</a>
		{:else}
			<button class="button" onclick={onclose}>{submission.busy ? 'Stop' : 'Back'}</button>
			<button class="button primary" disabled={submission.busy || !hasWork} onclick={restore}>Restore</button>
		{/if}
	{/snippet}
</Dialog>

<style>
	.steps {
		padding-left: 18px;
		list-style: disc;
	}
</style>
