<script lang="ts">
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Remedies from '$lib/components/health/Remedies.svelte';
	import SummaryCard from '$lib/components/health/SummaryCard.svelte';
	import MassDeletions from '$lib/components/history/MassDeletions.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import OwnerLinks from '$lib/components/OwnerLinks.svelte';
	import SetupReminder from '$lib/components/setup/SetupReminder.svelte';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
</script>

<svelte:head><title>Overview · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>Overview</h1>
		<GuideLink page="WEB" section="see-what-is-wrong" text="Help" />
		<p class="row">
			<a class="button" href="/cluster/health"><Icon name="activity" />Details</a>
			{#if session.operates}<a class="button" href="/people?add"><Icon name="person" />Add a person</a>{/if}
		</p>
	</header>

	{#if session.seesHistory}<MassDeletions />{/if}
	<SummaryCard />
	{#if session.operates && live.cluster}
		{#if session.signedIn && !session.user}<SetupReminder />{/if}
		<Remedies />
		<OwnerLinks />
	{/if}
</div>
