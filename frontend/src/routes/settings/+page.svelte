<script lang="ts">
	import { page } from '$app/state';
	import KeySession from '$lib/components/account/KeySession.svelte';
	import Alerts from '$lib/components/alerts/Alerts.svelte';
	import Appearance from '$lib/components/Appearance.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import OwnerLinks from '$lib/components/OwnerLinks.svelte';
	import { DURABILITIES } from '$lib/format/durability';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
</script>

<svelte:head><title>Settings · KeplerFS</title></svelte:head>

<div class="page narrow">
	<header class="top"><h1>Settings</h1><GuideLink page="WEB" text="Help" /></header>

	{#if session.me && session.operates}
		<OwnerLinks />
		<Alerts adding={page.url.searchParams.has('add-alert')} />
	{/if}

	<section class="card">
		<header><h2>This browser</h2></header>
		<div class="body grid">
			{#if !session.user}<Appearance />{/if}
			<fieldset>
				<legend>An upload counts as saved</legend>
				{#each Object.entries(DURABILITIES) as [value, { label, meaning }] (value)}
					<label class="choice"><input type="radio" name="durability" {value} bind:group={settings.durability} /><span>{label}<span class="muted">: {meaning}</span></span></label>
				{/each}
			</fieldset>
		</div>
	</section>

	{#if session.me && !session.user}<KeySession />{/if}
</div>

<style>
	/* Under the title of every other screen, and no wider than its lines. */
	.narrow > :global(*) {
		max-width: 860px;
	}
	.grid {
		gap: 22px;
	}
</style>
