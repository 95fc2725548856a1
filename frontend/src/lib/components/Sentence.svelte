<!-- A text that a browser may translate, except for the names in it. -->
<script lang="ts">
	import { splitAtNames } from '$lib/format/sentence';

	const { text, names }: { text: string; names: string[] } = $props();
</script>

{#each splitAtNames(text, names) as part, index (index)}{#if index % 2}<span translate="no">{part}</span>{:else}{part}{/if}{/each}
