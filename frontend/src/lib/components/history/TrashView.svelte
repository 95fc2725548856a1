<!-- The deleted files of a folder and its subfolders. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { api } from '$lib/api';
	import { ago, bytes, count, plural } from '$lib/format/format';
	import { historyHref, isKept, period, trashHref } from '$lib/format/history';
	import { fileHref, shortName } from '$lib/format/names';
	import { authors } from '$lib/state/authors.svelte';
	import { grouped, PAGE, readTrash, type Entry, type TrashEntries } from '$lib/state/history';
	import { live } from '$lib/state/live.svelte';
	import { quotas } from '$lib/state/quotas.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { restoreFile } from '$lib/state/restoring';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Icon from '../Icon.svelte';
	import DestroyDialog from './DestroyDialog.svelte';
	import EntryList from './EntryList.svelte';
	import HistoryOff from './HistoryOff.svelte';
	import HistoryPage from './HistoryPage.svelte';
	import Loaded from '../Loaded.svelte';
	import QuotaMeter from '../QuotaMeter.svelte';
	import RestoreDialog from './RestoreDialog.svelte';

	const { prefix }: { prefix: string } = $props();

	const REFRESH_MS = 2_000;
	const NOTHING: TrashEntries = { entries: [], next: null, byFolder: false };

	const trash = new Remote(async (signal) => {
		const [policy, cursor] = await Promise.all([api.history.policy(prefix, undefined, signal), api.cursor(signal)]);
		const list = policy.reaches_back_to ? await readTrash(prefix, signal) : NOTHING;
		void authors.learn(list.entries.map(({ ended }) => ended?.by));
		return { policy, list, cursor };
	});
	const reload = () => void trash.load();
	const hasEntries = $derived(!!trash.value?.list.entries.length);

	/** The folder whose trash is being restored. */
	let restoring = $state<string | null>(null);
	/** The file, or the folder whose trash, is being deleted for ever. The cursor is that of the list which the user saw. */
	let purging = $state.raw<(Entry & { cursor: string | undefined }) | null>(null);
	const purge = (entry: Entry) => (purging = { ...entry, cursor: trash.value?.cursor });
	let wanted = $state('');

	onMount(() => {
		void quotas.load();
		let isStale = false;
		const stops = [trash.start(), live.whenEvent((event) => void (isStale ||= event.type === 'written' && event.name.startsWith(prefix)))];
		const timer = setInterval(() => {
			// A reload would drop the pages that the user has added.
			if (!isStale || document.hidden || trash.loading || (trash.value?.list.entries.length ?? 0) > PAGE) return;
			isStale = false;
			reload();
		}, REFRESH_MS);
		return () => {
			clearInterval(timer);
			for (const stop of stops) stop();
		};
	});

	function describe({ file, ended, files }: Entry): string {
		if (!ended) return 'Contains deleted files';
		if (files) return `${plural(files, 'file')}, last deleted ${ago(ended.at, live.now)}${authors.by(ended.by)}`;
		return `Deleted ${ago(ended.at, live.now)}${authors.by(ended.by)}${file ? `, ${bytes(file.size, settings.units)}` : ''}`;
	}

	function restore({ name, file }: Entry) {
		const where = session.isFormerName(name) ? ' in its renamed folder, or else in your home folder' : '';
		if (file) void restoreFile(file, `${shortName(name)} is back${where}`, true).then(reload);
		else restoring = name;
	}

	function find(event: SubmitEvent) {
		event.preventDefault();
		void goto(fileHref(prefix + wanted.trim().replace(/^\/+/, '')));
	}
</script>

<HistoryPage {prefix} title={prefix === '' ? 'Trash' : `Trash of ${shortName(prefix)}`}>
	{#snippet actions()}
		{#if hasEntries && session.may('write', prefix) && session.may('read', prefix)}<button class="button" onclick={() => (restoring = prefix)}><Icon name="restore" />Restore all…</button>{/if}
		{#if hasEntries && session.mayPurge(prefix)}<button class="button danger" onclick={() => purge({ name: prefix })}><Icon name="trash" />Empty trash…</button>{/if}
	{/snippet}
	<Loaded remote={trash}>
		{#snippet children({ policy, list, cursor })}
			{#if isKept(policy)}
				<p class="muted">
					Deleted files stay here for {period(policy.keep_secs)}.
					{#if list.byFolder}There are more than {count(PAGE)}, so they are sorted by folder.{/if}
					For earlier versions, look in the <a href={historyHref(prefix)}>history</a>.
				</p>
			{:else}
				<HistoryOff {policy} onchange={reload} />
				<section class="card">
					<form class="body row wrap" onsubmit={find}>
						<label class="field"><span>Name of a file deleted in the last hour</span><input class="input" required autocomplete="off" spellcheck="false" bind:value={wanted} /></label>
						<button class="button">Look for it</button>
					</form>
				</section>
			{/if}
			{#if isKept(policy) || hasEntries}
				<section class="card">
					{#each quotas.above(prefix || session.startFolder) as quota (quota.folder)}<QuotaMeter {quota} />{/each}
					<EntryList
						{prefix}
						{list}
						summary={grouped(prefix, list.entries)}
						label="Deleted files"
						href={trashHref}
						{describe}
						onrestore={restore}
						onpurge={purge}
						onmore={() => void trash.load(async (signal) => ({ policy, cursor, list: await readTrash(prefix, signal, list) }))}
					>
						{#snippet empty()}<Icon name="trash" size={34} /><strong>The trash is empty</strong>{/snippet}
					</EntryList>
				</section>
			{/if}
		{/snippet}
	</Loaded>
</HistoryPage>

{#if restoring !== null}
	<RestoreDialog
		name={restoring}
		onclose={() => {
			restoring = null;
			reload();
		}}
	/>
{/if}

{#if purging}
	{@const { name, file, cursor } = purging}
	<DestroyDialog
		title={file ? `Delete ${shortName(name)} for ever?` : `Empty the trash${name ? ` of ${shortName(name)}` : ''}?`}
		subject={shortName(name)}
		destroy={(onProgress) => api.history.purge({ name: api.history.folderName(name), scope: 'trash', unchanged_since: cursor }, onProgress)}
		onchange={reload}
		onclose={() => (purging = null)}
	>
		{file ? 'The file and all its earlier versions will be destroyed.' : 'The deleted files and their earlier versions will be destroyed, in subfolders too.'}
		{#snippet details()}
			{#if !file && !settings.showsSystemFiles}<p>That includes any hidden system files.</p>{/if}
			{#if session.isMember && !file && !name.startsWith(session.startFolder)}<p>Outside your home folder, files that others wrote stay.</p>{/if}
			<p>Versions that are kept under another name, or under a name that is in use again, stay until you free the space on the History page.</p>
		{/snippet}
	</DestroyDialog>
{/if}

<style>
	form {
		align-items: end;
	}
	.field {
		flex: 0 1 360px;
	}
</style>
