<!-- Warns that a URL cannot be opened from the internet. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { hasLocalName, reachOf } from '$lib/format/links';
	import { session } from '$lib/state/session.svelte';
	import Icon from './Icon.svelte';

	const { url }: { url: string } = $props();
	const reach = $derived(reachOf(url));
	const numericOrigin = $derived(hasLocalName(url) ? session.address?.numeric_url : null);

	// https may have been turned on since the page was loaded. If the node does not answer, the known address stays.
	onMount(() => void session.learn().catch(() => {}));
</script>

{#if reach !== 'internet'}
	<div class="notice tone-warn" data-testid="reach">
		<Icon name="warn" />
		<p>
			This address works only {reach === 'home' ? 'at home, in the same network' : 'on this machine'}.
			{#if hasLocalName(url)}So do the sign-ins and app keys that are made for it.{/if}
			{#if !session.operates}The administrator can set up one that works everywhere.
			{:else if reach === 'home'}For one that works everywhere, turn on HTTPS under Settings.
			{:else}For other devices, set <code>HTTP_BIND_ADDR</code> or <code>PUBLIC_URL</code> on the node.{/if}
		</p>
	</div>
{/if}
{#if numericOrigin}
	<p class="muted break" data-testid="numeric">If a device does not find that name, use the address of one machine: {url.replace(/^http:\/\/[^/]+/, numericOrigin)}</p>
{/if}
