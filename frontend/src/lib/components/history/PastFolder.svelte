<!-- A folder as it was at a time or in a snapshot. -->
<script lang="ts">
	import { onMount, untrack } from 'svelte';
	import { api, ApiError } from '$lib/api';
	import { modified } from '$lib/format/meta';
	import { bytes, dateTime } from '$lib/format/format';
	import { historyHref, minute, pastHref } from '$lib/format/history';
	import { folderHref, shortName, visible } from '$lib/format/names';
	import { readPast, type Entry } from '$lib/state/history';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Icon from '../Icon.svelte';
	import EntryList from './EntryList.svelte';
	import HistoryPage from './HistoryPage.svelte';
	import Loaded from '../Loaded.svelte';
	import Problems from './Problems.svelte';
	import RestoreDialog from './RestoreDialog.svelte';

	/** `at` is a time or a snapshot, as the API accepts it. With the key `actor`, the undo of its changes opens at once. */
	const { prefix, at, actor }: { prefix: string; at: string; actor?: string | undefined } = $props();

	const REFUSALS: Record<string, string> = { 'before-history': 'The history of this folder does not reach back that far', 'history-off': 'History is off' };

	const past = new Remote(async (signal) => {
		const { as_of: asOf, incomplete = [], may_be_stale: mayBeStale } = await api.history.policy(prefix, at, signal);
		if (!asOf) throw new Error('the node did not resolve the time');
		return { asOf, incomplete, mayBeStale, list: await readPast(prefix, asOf.token, signal) };
	});
	const refusal = $derived(past.error instanceof ApiError ? REFUSALS[past.error.kind] : undefined);
	let restoring = $state<string | null>(untrack(() => (actor !== undefined && session.may('write', prefix) ? prefix : null)));

	onMount(() => past.start());

	const describe = ({ name, file }: Entry): string =>
		file ? `${past.value?.list.inexact.has(name) ? 'An older version, ' : ''}${bytes(file.size, settings.units)}, modified ${minute(modified(file))}` : '';
</script>

<HistoryPage {prefix} title={prefix === '' ? 'Files as they were' : `${shortName(prefix)} as it was`}>
	{#snippet actions()}
		<a class="button compact" href={historyHref(prefix)}><Icon name="history" /><span>Another time</span></a>
		<!-- Also if it was empty, which undoes the restore of a deleted folder. -->
		{#if past.value && session.may('write', prefix) && session.may('read', prefix)}
			<button class="button primary" onclick={() => (restoring = prefix)}><Icon name="restore" />Restore this folder…</button>
		{/if}
	{/snippet}
	{#if refusal}
		<div class="card empty"><Icon name="history" size={34} /><strong>{refusal}</strong></div>
	{:else}
		<Loaded remote={past}>
			{#snippet children({ asOf, incomplete, mayBeStale, list })}
				<div class="notice tone-info">
					<Icon name="history" />
					<p class="break">
						You are looking at {asOf.snapshot ? `the snapshot “${visible(asOf.snapshot)}” of` : 'the files of'} <strong class="number">{dateTime(asOf.time)}</strong>. Nothing changes until you restore something.
						<a href={folderHref(prefix)}>Back to today</a>
					</p>
				</div>
				{#if mayBeStale}<p class="notice tone-warn">Files may be missing or outdated: too few machines are running.</p>{/if}
				{#if incomplete.length > 0}<p class="notice tone-warn break">Files may be missing in {visible(incomplete.join(', '))}, where history does not reach back that far.</p>{/if}
				{#if list.inexact.size > 0}<Problems problems={list.inexact} failed={list.inexact.size} verb="shown exactly" />{/if}
				<section class="card">
					<EntryList
						{prefix}
						{list}
						label="Files"
						href={(name) => pastHref(name, asOf.token)}
						{describe}
						onrestore={({ name }) => (restoring = name)}
						onmore={() => void past.load(async (signal) => ({ asOf, incomplete, mayBeStale, list: await readPast(prefix, asOf.token, signal, list) }))}
					>
						{#snippet empty()}<Icon name="folder" size={34} /><strong>There were no files here at that time</strong>{/snippet}
					</EntryList>
				</section>
			{/snippet}
		</Loaded>
	{/if}
</HistoryPage>

{#if restoring !== null && past.value}<RestoreDialog name={restoring} asOf={past.value.asOf} actor={restoring === prefix ? actor : undefined} onclose={() => (restoring = null)} />{/if}

<style>
	.notice a {
		text-decoration: underline;
	}
</style>
