<!-- Shows what a restore would change, and then runs it. -->
<script lang="ts">
	import { onDestroy, untrack } from 'svelte';
	import { SvelteSet } from 'svelte/reactivity';
	import { api, ApiError, type AsOf, type Progress, type RestoreAction, type Restored } from '$lib/api';
	import { count, dateTime, plural } from '$lib/format/format';
	import { copyName, filesAndFolders, folderTitle, keptNames, minute, pastHref } from '$lib/format/history';
	import { fileHref, folderHref, isFolder, shortName, visible } from '$lib/format/names';
	import { authors } from '$lib/state/authors.svelte';
	import { explain } from '$lib/state/explain';
	import { Remote } from '$lib/state/remote.svelte';
	import { MOST_EXAMPLES, plan } from '$lib/state/restoring';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { work } from '$lib/state/work.svelte';
	import Dialog from '../Dialog.svelte';
	import Icon, { type IconName } from '../Icon.svelte';
	import Problems from './Problems.svelte';

	interface Props {
		/** A file, or a folder's prefix. */
		name: string;
		/** The point to go back to. Without it, the folder's trash is restored. */
		asOf?: AsOf;
		/** The key whose changes are to be taken back, until the user chooses otherwise. */
		actor?: string | undefined;
		onclose: () => void;
	}
	const { name, asOf, actor = '', onclose }: Props = $props();
	const id = $props.id();

	const KINDS: { action: RestoreAction; tone: string; icon: IconName; words: string }[] = [
		{ action: 'create', tone: 'good', icon: 'plus', words: 'will come back' },
		{ action: 'replace', tone: 'info', icon: 'restore', words: 'will change back' },
		{ action: 'delete', tone: 'bad', icon: 'trash', words: 'added since will be deleted' }
	];

	const isFile = $derived(name !== '' && !isFolder(name));
	const copy = $derived(asOf && name !== '' ? copyName(name, asOf.time) : null);
	let asCopy = $state(false);
	/** The ids of the keys whose changes are taken back, with commas; empty for everyone's. */
	let by = $state(untrack(() => actor));
	let removesAdded = $state(false);
	const callers = new SvelteSet(untrack(() => (actor ? [actor] : [])));
	const actors = $derived(asOf && !isFile ? authors.grouped(callers) : []);
	const to = $derived(asCopy && copy !== null && by === '' ? copy : undefined);
	const request = $derived({ name: api.history.folderName(name), as_of: asOf?.token, to, ...(by === '' ? {} : { by, remove_added: removesAdded }) });

	let examined = $state(0);
	/** Each choice has its own preview, so that a stale one is never confirmed. */
	const preview = $derived.by(() => {
		const asked = request;
		return new Remote(async (signal) => {
			const found = await plan(asked, (share) => (examined = share), signal);
			await authors.learn([...callers, ...found.callers]);
			for (const caller of found.callers) callers.add(caller);
			return found;
		});
	});
	$effect(() => {
		examined = 0;
		const remote = preview;
		return untrack(() => remote.start());
	});
	const kinds = $derived(KINDS.filter(({ action }) => preview.value?.examples[action].length));
	const isDestructive = $derived(kinds.some(({ action }) => action !== 'create'));

	let progress = $state.raw<Progress | null>(null);
	let restored = $state.raw<Restored | null>(null);
	let error = $state<string | null>(null);
	const abort = new AbortController();
	onDestroy(() => abort.abort());

	async function restore() {
		[progress, error] = [{ done: 0, total: 0 }, null];
		try {
			const job = { title: `Restoring ${folderTitle(name)}`, trashFolder: asOf ? undefined : name };
			const confirmed = { ...request, unchanged_since: preview.value?.cursor };
			restored = await work.track(job, () => api.restore.run(confirmed, (now) => (progress = now), abort.signal));
		} catch (e) {
			if (abort.signal.aborted) toasts.show('The restore was stopped. The files that were restored so far stay restored.');
			else error = explain(e);
			if (e instanceof ApiError && e.kind === 'cursor-gone') void preview.load();
		}
		progress = null;
	}
</script>

<Dialog title={asOf ? `Restore ${folderTitle(name)} to ${minute(asOf.time)}` : `Restore ${folderTitle(name)} from the trash`} subject={shortName(name)} busy={progress !== null} {onclose}>
	{#if restored}
		{#if restored.failed > 0}<Problems problems={restored.problems} failed={restored.failed} verb={asOf ? 'restored exactly' : 'restored'} />
		{:else}<p class="notice tone-good" role="status"><Icon name="check" />The restore is finished.</p>{/if}
		{#if restored.kept.size > 0}<p class="notice tone-warn break">{keptNames(restored.kept, 'since')}</p>{/if}
		{#if isFile}
			{#if isDestructive}<p class="muted">The replaced version is listed on the file's page.</p>{/if}
		{:else if to === undefined}
			<p class="muted">To undo it, restore <a href={pastHref(name, restored.startedAt)}>the folder as it was just before</a>, at {dateTime(restored.startedAt)}.</p>
		{/if}
	{:else if progress}
		<div>
			<p class="number" role="status">Restoring…{progress.total > 0 ? ` ${count(progress.done)} of ${count(progress.total)}` : ''}</p>
			<progress aria-label="Restoring" max={progress.total || 1} value={progress.done}></progress>
		</div>
		<p class="muted">Keep this page open until it ends.</p>
	{:else}
		{#if actors.length > 0 && to === undefined}
			<label class="field">
				<span>Take back</span>
				<select class="input" value={actors.find(({ ids }) => ids.includes(by.split(',')[0] ?? ''))?.ids.join() ?? ''} onchange={(event) => (by = event.currentTarget.value)}>
					<option value="">Everyone's changes</option>
					{#each actors as { label, ids } (label)}<option value={ids.join()}>Only the changes of {label}</option>{/each}
				</select>
			</label>
			{#if by !== ''}<label class="choice"><input type="checkbox" bind:checked={removesAdded} />Also delete the files that they added</label>{/if}
		{/if}
		{#if by === '' && copy !== null && session.may('write', copy)}
			<fieldset>
				<legend class="hidden">Where to restore</legend>
				<label class="choice"><input type="radio" name="{id}-where" value={false} bind:group={asCopy} />Restore in place</label>
				<label class="choice break"><input type="radio" name="{id}-where" value={true} bind:group={asCopy} />Restore as a copy: {shortName(copy)}</label>
			</fieldset>
		{/if}
		{#if preview.error}
			<p class="error break" role="alert">{explain(preview.error)} <button class="link" onclick={() => void preview.load()}>Try again</button></p>
		{:else if !preview.value}
			<div>
				<p role="status">Checking what will change…</p>
				<progress aria-label="Checking" value={examined}></progress>
			</div>
		{:else}
			{@const { totals, examples, failure, endsLinks, kept } = preview.value}
			{#each kinds as { action, tone, icon, words } (action)}
				{@const { files, folders } = totals[action]}
				<details class="tone-{tone}" open={files + folders <= 5}>
					<summary><Icon name={icon} size={16} /><strong>{filesAndFolders(files, folders)} {words}</strong><Icon name="down" size={16} /></summary>
					<ul class="break">
						{#each examples[action] as change (change.name)}<li translate="no">{(isFile ? '' : visible(change.name.slice((to ?? name).length))) || shortName(change.name)}</li>{/each}
						{#if files + folders > MOST_EXAMPLES}<li class="muted">and {count(files + folders - MOST_EXAMPLES)} more</li>{/if}
					</ul>
				</details>
			{:else}
				{#if !failure}<p role="status">Nothing would change.</p>{/if}
			{/each}
			{#if failure}<p class="notice tone-warn break">{plural(failure.count, 'item')} cannot be restored{asOf ? ' exactly' : ''}. {visible(`${failure.name}: ${explain(failure.problem)}`)}</p>{/if}
			{#if kept.size > 0}<p class="notice tone-warn break">{keptNames(kept, 'by someone else afterwards')}</p>{/if}
			{#if endsLinks && kinds.length > 0}<p class="notice tone-warn">Share links to this folder will stop working, also if you undo the restore.</p>{/if}
			{#if isDestructive}<p class="muted">You can undo this: everything that is replaced or deleted stays in the history.</p>{/if}
		{/if}
		{#if error}<p class="error break" role="alert">The restore did not finish: {error}. It is safe to start it again.</p>{/if}
	{/if}
	{#snippet actions()}
		{#if restored}
			<button class="button" onclick={onclose}>Close</button>
			<a class="button primary" href={isFile ? fileHref(to ?? name) : folderHref(to ?? name)} {@attach (link) => link.focus()}>Open the {isFile ? 'file' : 'folder'}</a>
		{:else}
			<button class="button" onclick={onclose}>{progress ? 'Stop' : 'Cancel'}</button>
			<button class="button primary" disabled={progress !== null || kinds.length === 0} onclick={() => void restore()}>Restore</button>
		{/if}
	{/snippet}
</Dialog>

<style>
	summary {
		display: flex;
		align-items: center;
		gap: 8px;
		min-height: 36px;
		padding: 4px 10px;
		border-radius: var(--radius-small);
		background: var(--tone-soft);
		color: var(--tone);
		cursor: pointer;
	}
	summary::-webkit-details-marker {
		display: none;
	}
	strong {
		flex: 1;
		font-weight: 560;
	}
	[open] summary > :global(svg:last-child) {
		rotate: 180deg;
	}
	ul {
		padding: 6px 10px 0 34px;
	}
</style>
