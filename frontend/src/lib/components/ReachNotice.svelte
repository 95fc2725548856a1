<!-- Says that a URL cannot be opened from the internet. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { hasLocalName, reachOf } from '$lib/format/links';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import Details from './Details.svelte';
	import GuideLink from './GuideLink.svelte';
	import Icon from './Icon.svelte';

	const { url }: { url: string } = $props();
	const reach = $derived(reachOf(url));
	const numericOrigin = $derived(hasLocalName(url) ? session.address?.numeric_url : null);

	// https may have been turned on since the page was loaded. If the node does not answer, the known address stays.
	onMount(() => void session.learn().catch(() => {}));
</script>

{#if reach !== 'internet'}
	<p class="row muted" data-testid="reach">
		<Icon name="home" size={16} />
		<span>
			Works {reach === 'home' ? 'at home' : 'on this machine'} only.
			{#if session.operates && reach === 'home'}<a href={OWNER_PAGES.https} target="_blank">Set up outside access</a>
			{:else if session.operates}<GuideLink page="INSTALL" section="open-the-web-ui" text="Reach it from other devices" />{/if}
		</span>
	</p>
{/if}
{#if numericOrigin}
	<Details label="If it does not open">
		<p data-testid="numeric">Use the address of one machine: {url.replace(/^http:\/\/[^/]+/, numericOrigin)}</p>
		<p class="muted">The sign-ins and app keys that are made for the local name also work at home only.</p>
	</Details>
{/if}
