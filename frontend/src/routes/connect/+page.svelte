<script lang="ts">
	import ConnectDevices from '$lib/components/ConnectDevices.svelte';
	import Copy from '$lib/components/Copy.svelte';
	import Details from '$lib/components/Details.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import NodeText from '$lib/components/NodeText.svelte';
	import { hasLocalName } from '$lib/format/links';
	import { snippets } from '$lib/format/snippets';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';

	const origin = $derived(hasLocalName(location.origin) ? session.programOrigin : location.origin);
	const isRoot = $derived(session.me?.id === 'root');
	const all = $derived(snippets({ origin, members: live.members, me: live.me, token: session.signedIn, isRoot }));
</script>

<svelte:head><title>Connect · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top"><h1>Connect</h1><GuideLink page="PHONES" text="Help" /></header>
	<ConnectDevices />
	{#if !session.isMember}
		<Details label="For programs and scripts">
			<p class="muted intro">
				Ready to paste. Any machine accepts these requests.
				{#if session.signedIn}{isRoot ? 'Put your token in place of TOKEN.' : 'Put in the ID and SECRET of an access key. TOKEN stands for both, as ID.SECRET.'}{/if}
				{#if session.managesKeys}Give each program <a href="/access">a key of its own</a>, which you can revoke.{/if}
				{#if session.signedIn && session.operates}For more room or copies, <a href="/cluster?add">add a machine</a>.{/if}
			</p>
			<div class="list">
				{#each all as snippet (snippet.title)}
					<section class="card">
						<header><h3>{snippet.title}</h3><Copy text={snippet.code} label="Copy {snippet.title}" shown="Copy" /></header>
						<p class="hint said"><NodeText text={snippet.about} /></p>
						<pre translate="no">{snippet.code}</pre>
					</section>
				{/each}
			</div>
		</Details>
	{/if}
</div>

<style>
	.intro {
		max-width: 70ch;
	}
	.list {
		columns: 2;
		column-gap: var(--gap);
	}
	section {
		break-inside: avoid;
		margin-bottom: var(--gap);
	}
	.said {
		padding: 12px 16px 0;
	}
	pre {
		margin: 12px 16px 16px;
		padding: 12px 14px;
		white-space: pre-wrap;
		overflow-wrap: anywhere;
		border-radius: var(--radius-small);
		background: var(--sunken);
		font-size: 0.89rem;
		line-height: 1.6;
	}
	@media (max-width: 1100px) {
		.list {
			columns: auto;
		}
	}
</style>
