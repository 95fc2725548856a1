<!-- The share links that a user has made, and those of others in the folders that the user owns. -->
<script lang="ts">
	import EndedLinks from '$lib/components/EndedLinks.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import KeyManager from '$lib/components/KeyManager.svelte';
	import SharePermissionHint from '$lib/components/people/SharePermissionHint.svelte';
	import { KeyList } from '$lib/state/keys.svelte';
	import { session } from '$lib/state/session.svelte';

	const list = new KeyList(({ kind }) => kind === 'link');
</script>

<svelte:head><title>Shared links · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top"><h1>Shared links</h1><GuideLink page="WEB" section="share" text="Help" /></header>
	<p class="muted">
		{#if session.shares}To make a link, choose <strong>Share…</strong> on a file or folder. Open a link here to copy, extend or revoke it.
		{:else}You may not share links. <SharePermissionHint />{/if}
	</p>
	<section class="card">
		<KeyManager {list}>
			{#snippet empty()}<Icon name="link" size={34} /><strong>You have no active links</strong>{/snippet}
		</KeyManager>
	</section>
	<EndedLinks onmade={() => void list.load()} />
</div>
