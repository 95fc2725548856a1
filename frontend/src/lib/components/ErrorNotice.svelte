<!-- Why a form failed, if it did. It scrolls into view, because a long form may hide it. -->
<script lang="ts">
	import Notice from './Notice.svelte';

	const { text }: { text: string | null } = $props();
</script>

{#if text}
	<div role="alert" {@attach (notice) => notice.scrollIntoView({ block: 'nearest' })}><Notice tone="bad" {text} /></div>
{/if}
