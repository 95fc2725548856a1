<!-- A sentence from a node, with its sizes in the chosen units. Nodes put commands between backticks. -->
<script lang="ts">
	import { inUnits } from '$lib/format/format';
	import { settings } from '$lib/state/settings.svelte';

	const { text }: { text: string } = $props();
</script>

{#each inUnits(text, settings.units).split(/`([^`]+)`/) as part, i (i)}{#if i % 2}<code>{part}</code>{:else}{part}{/if}{/each}
