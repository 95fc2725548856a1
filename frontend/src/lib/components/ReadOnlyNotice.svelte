<!-- Says before an upload that the cluster cannot store it, and why. -->
<script lang="ts">
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Notice from './Notice.svelte';
</script>

<!-- A fast upload needs no other machine. -->
{#if live.summary?.saving.state === 'stopped' && settings.durability !== 'fast'}
	<div data-testid="read-only"><Notice tone="warn" text={live.summary.saving.text} /></div>
{/if}
