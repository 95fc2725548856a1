<!-- The current and earlier versions of a file, newest first. -->
<script lang="ts">
	import { onMount, untrack } from 'svelte';
	import { api, ApiError, type HistoryVersion, type VersionInfo } from '$lib/api';
	import { ago, bytes, dateTime, plural } from '$lib/format/format';
	import { historyHref, isKept, period } from '$lib/format/history';
	import { fileHref, folder, visible } from '$lib/format/names';
	import { authors } from '$lib/state/authors.svelte';
	import { download } from '$lib/state/download';
	import type { PastFile } from '$lib/state/history';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { restoreFile } from '$lib/state/restoring';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Icon from '../Icon.svelte';
	import Loaded from '../Loaded.svelte';
	import VersionDialog from './VersionDialog.svelte';

	interface Props {
		name: string;
		/** The surviving versions; none if the file was deleted. The list reloads when they change. */
		versions: VersionInfo[];
		onchange: () => void;
	}
	const { name, versions, onchange }: Props = $props();

	const PAGE = 20;

	interface List {
		rows: HistoryVersion[];
		next: string | null;
	}

	async function read(signal: AbortSignal, before?: List): Promise<List> {
		try {
			const page = await api.history.versions(name, before?.next ?? null, PAGE, signal);
			void authors.learn(page.versions.flatMap(({ by, ended }) => [by, ended?.by]));
			return { rows: [...(before?.rows ?? []), ...page.versions], next: page.next ?? null };
		} catch (error) {
			if (error instanceof ApiError && error.status === 404) return { rows: [], next: null };
			throw error;
		}
	}

	const list = new Remote(read);
	const policy = new Remote((signal) => api.history.policy(folder(name), undefined, signal));
	const surviving = $derived(versions.map(({ version }) => version).join());
	let busy = $state(false);
	let showing = $state.raw<HistoryVersion | null>(null);

	onMount(() => policy.start());
	$effect(() => {
		void surviving;
		return untrack(() => list.start());
	});

	const mayRestore = (row: HistoryVersion): boolean => !!row.ended && session.may('write', name);

	async function restore(file: PastFile) {
		busy = true;
		await restoreFile({ ...file, name }, `The version of ${dateTime(file.created_at)} is back`, versions.length === 0);
		busy = false;
		onchange();
	}
</script>

{#if list.value?.rows.length || list.error}
	<section class="card" aria-label="Versions">
		<header>
			<h2>Versions</h2>
			{#if list.value && !list.value.next}<span class="muted">{plural(list.value.rows.length, 'version')}</span>{/if}
		</header>
		<Loaded remote={list}>
			{#snippet children(loaded)}
				<ul>
					{#each loaded.rows as row (row.version)}
						{@const { ended } = row}
						{@const saved = dateTime(row.created_at)}
						<li class="row wrap" data-version={row.version} data-state={ended ? 'earlier' : row.head ? 'head' : row.duplicate ? 'duplicate' : 'conflict'}>
							<div class="what break">
								<p class="row">
									<strong class="number">{saved}</strong>
									{#if row.head}<span class="badge tone-good"><Icon name="check" size={13} />current</span>
									{:else if row.duplicate}<span class="badge">same as current</span>
									{:else if !ended}<span class="badge tone-warn"><Icon name="conflict" size={13} />conflict</span>{/if}
								</p>
								<p class="muted">
									{bytes(row.size, settings.units)}{row.name === name ? '' : `, as ${visible(row.name)}`}{row.by && authors.by(row.by) ? `, saved${authors.by(row.by)}` : ''}{ended ? `, ${ended.reason} ${ago(ended.at, live.now)}${authors.by(ended.by)}` : ''}
									{#if ended?.moved_to}to <a translate="no" href={fileHref(ended.moved_to)}>{visible(ended.moved_to)}</a>{/if}
								</p>
							</div>
							<div class="row actions">
								{#if mayRestore(row)}<button class="button small" aria-label="Restore the version of {saved}" disabled={busy} onclick={() => void restore(row)}>Restore</button>{/if}
								<button class="button small bare square" aria-label="Preview the version of {saved}" title="Preview" onclick={() => (showing = row)}><Icon name="eye" size={16} /></button>
								<button class="button small bare square" aria-label="Download the version of {saved}" title="Download" onclick={() => void download(row.name, row.version)}><Icon name="download" size={16} /></button>
							</div>
						</li>
					{/each}
					{#if loaded.next}<li><button class="button small" onclick={() => void list.load((signal) => read(signal, loaded))}>Show older versions</button></li>{/if}
				</ul>
			{/snippet}
		</Loaded>
		{#if policy.value}
			<p class="muted small note">
				{#if isKept(policy.value)}Earlier versions are kept for {period(policy.value.keep_secs)}. Of saves less than ten minutes apart, only some are kept.
				{:else}History is off, so an earlier version can be restored for only about an hour.{/if}
				<a href={historyHref(folder(name))}>History of this folder</a>
			</p>
		{/if}
	</section>
{/if}

{#if showing}<VersionDialog file={showing} onrestore={mayRestore(showing) ? (file) => void restore(file) : undefined} onclose={() => (showing = null)} />{/if}

<style>
	li {
		gap: 4px 16px;
		padding: 8px 10px 8px 16px;
		border-bottom: 1px solid var(--line);
	}
	.what {
		flex: 1 1 220px;
		min-width: 0;
	}
	strong {
		font-weight: 560;
	}
	.actions {
		gap: 4px;
		margin-left: auto;
	}
	.note {
		padding: 10px 16px;
	}
</style>
