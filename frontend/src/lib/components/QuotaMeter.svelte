<!-- How much of a folder's quota its files use, and the size of its trash and earlier versions, which are counted apart. -->
<script lang="ts">
	import type { Quota } from '$lib/api';
	import { bytes } from '$lib/format/format';
	import { historyHref, trashHref } from '$lib/format/history';
	import { visible } from '$lib/format/names';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';

	const { quota }: { quota: Quota } = $props();

	const NEARLY_FULL = 0.9;

	const shareOf = (used: number): number => (quota.bytes > 0 ? Math.min(1, used / quota.bytes) : 1);
	const blocksUploads = $derived((quota.protected_history ?? 0) > quota.bytes);
</script>

<div class="hint number" data-testid="quota">
	<progress max="1" value={shareOf(quota.used)} aria-label="Used of {visible(quota.folder)}"></progress>
	<p class="break" class:full={shareOf(quota.used) >= NEARLY_FULL}>{bytes(quota.used, settings.units)} of {bytes(quota.bytes, settings.units)} used in <span translate="no">{visible(quota.folder)}</span></p>
	{#if quota.history && session.seesHistory}
		<progress max="1" value={shareOf(quota.history)} aria-label="Trash and earlier versions of {visible(quota.folder)}"></progress>
		<p class="muted" class:full={blocksUploads}>
			{bytes(quota.history, settings.units)} in the <a href={trashHref(quota.folder)}>trash</a> and in
			<a href={historyHref(quota.folder)}>earlier versions</a>{blocksUploads ? '. Delete them to upload again.' : ''}
		</p>
	{/if}
</div>

<style>
	div {
		display: grid;
		grid-template-columns: clamp(48px, 15%, 160px) minmax(0, 1fr);
		align-items: center;
		gap: 2px 12px;
		padding: 8px 16px;
		border-bottom: 1px solid var(--line);
	}
	.full {
		color: var(--warn);
	}
</style>
