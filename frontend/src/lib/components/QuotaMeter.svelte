<!-- What is left of what a folder may hold. -->
<script lang="ts">
	import type { Quota } from '$lib/api';
	import { bytes } from '$lib/format/format';
	import { visible } from '$lib/format/names';
	import { settings } from '$lib/state/settings.svelte';

	const { quota }: { quota: Quota } = $props();
	const share = $derived(quota.bytes > 0 ? Math.min(1, quota.used / quota.bytes) : 1);
</script>

<p class="row hint number" class:full={share >= 0.9}>
	<progress max="1" value={share} aria-label="Used of {visible(quota.folder)}"></progress>
	<span>{bytes(quota.used, settings.units)} of {bytes(quota.bytes, settings.units)} used in {visible(quota.folder)}</span>
</p>

<style>
	p {
		gap: 12px;
		padding: 8px 16px;
		border-bottom: 1px solid var(--line);
	}
	progress {
		flex: 1 1 0;
		max-width: 160px;
		min-width: 60px;
	}
	.full {
		color: var(--warn);
	}
</style>
