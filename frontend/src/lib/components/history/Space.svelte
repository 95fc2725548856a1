<!-- For how long a folder's history is kept, and the space that it takes. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type FolderHistory, type FolderUsage } from '$lib/api';
	import { bytes, plural } from '$lib/format/format';
	import { folderTitle, historyHref, isKept, period } from '$lib/format/history';
	import { shortName } from '$lib/format/names';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import DestroyDialog from './DestroyDialog.svelte';
	import Loaded from '../Loaded.svelte';
	import PolicyDialog from './PolicyDialog.svelte';

	const { prefix, policy, onchange }: { prefix: string; policy: FolderHistory; onchange: () => void } = $props();

	const MOST_SUBFOLDERS = 8;

	const usage = new Remote(async (signal) => ({ cursor: await api.cursor(signal), folders: await api.history.usage(prefix, signal) }));
	const setOn = $derived(api.history.prefixOf(policy.set_on ?? '/'));
	let editing = $state(false);
	let purging = $state(false);

	onMount(() => usage.start());

	const largest = (folders: FolderUsage[]): FolderUsage[] => folders.filter((folder) => folder.bytes > 0).sort((a, b) => b.bytes - a.bytes).slice(0, MOST_SUBFOLDERS);
</script>

<section class="card" aria-label="What is kept">
	<header>
		<h2>What is kept</h2>
		{#if session.may('admin', prefix)}<button class="button small" onclick={() => (editing = true)}>Change…</button>{/if}
	</header>
	<Loaded remote={usage}>
		{#snippet children({ folders: [total, ...subfolders] })}
			{@const listed = largest(subfolders)}
			<div class="body grid">
				<dl class="facts">
					<dt>Kept for</dt>
					<dd>{isKept(policy) ? period(policy.keep_secs) : 'Off'}{setOn === prefix ? '' : `, as set for ${folderTitle(setOn)}`}</dd>
					{#if isKept(policy)}
						<dt>On full disks</dt>
						<dd>{policy.min_secs > 0 ? `At least ${period(policy.min_secs)}` : 'It makes room for new files'}</dd>
					{/if}
					<dt>Space</dt>
					<dd class="number">{total?.versions ? `Up to ${bytes(total.bytes, settings.units)} in ${plural(total.versions, 'earlier version')}` : 'No earlier versions'}</dd>
				</dl>
				{#if listed.length > 0}
					<ul aria-label="Subfolders with the most history">
						{#each listed as { folder, bytes: size } (folder)}
							<li>
								<p class="row spread"><a class="cut" translate="no" href={historyHref(folder)}>{shortName(folder)}</a><span class="muted number">{bytes(size, settings.units)}</span></p>
								<progress aria-hidden="true" max={total?.bytes} value={size}></progress>
							</li>
						{/each}
					</ul>
				{/if}
				{#if total?.versions && session.mayPurge(prefix)}<p><button class="button danger" onclick={() => (purging = true)}>Free this space…</button></p>{/if}
			</div>
		{/snippet}
	</Loaded>
</section>

{#if editing}<PolicyDialog {prefix} {policy} {onchange} onclose={() => (editing = false)} />{/if}

{#if purging}
	<DestroyDialog
		title="Delete the history of {folderTitle(prefix)}?"
		destroy={(onProgress) => api.history.purge({ name: api.history.folderName(prefix), scope: 'history', unchanged_since: usage.value?.cursor }, onProgress)}
		onchange={() => void usage.load()}
		onclose={() => (purging = false)}
	>
		The trash and all earlier versions will be destroyed, in subfolders too. Current files and snapshots stay.
		{#snippet details()}<p>The disks get the space back after about an hour.</p>{/snippet}
	</DestroyDialog>
{/if}

<style>
	ul {
		display: grid;
		gap: 8px;
		max-width: 480px;
	}
	li {
		min-width: 0;
	}
	li p {
		line-height: 24px;
	}
	li span {
		white-space: nowrap;
	}
</style>
