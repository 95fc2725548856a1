<!-- A sentence from a node, with its sizes in the chosen units. Nodes put commands between backticks, and name pages of the guide by their files. -->
<script lang="ts">
	import { inUnits } from '$lib/format/format';
	import { splitAtGuide } from '$lib/format/guide';
	import { settings } from '$lib/state/settings.svelte';
	import GuideLink from './GuideLink.svelte';

	const { text }: { text: string } = $props();
</script>

{#each inUnits(text, settings.units).split(/`([^`]+)`/) as part, i (i)}{#if i % 2}<code>{part}</code>{:else}{#each splitAtGuide(part) as piece, j (j)}{#if typeof piece === 'string'}{piece}{:else}<GuideLink {...piece} />{/if}{/each}{/if}{/each}
