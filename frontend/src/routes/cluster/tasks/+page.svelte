<!-- The background tasks of every member. `?node=ID` unfolds that member instead of the answering one. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { page } from '$app/state';
	import { api } from '$lib/api';
	import Details from '$lib/components/Details.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import RepairControls from '$lib/components/health/RepairControls.svelte';
	import TaskList from '$lib/components/health/TaskList.svelte';
	import Loaded from '$lib/components/Loaded.svelte';
	import { summary, urgentFirst } from '$lib/format/tasks';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';

	const REFRESH_MS = 10_000;

	const nodes = new Remote(async (signal) => urgentFirst(await api.tasks.list(signal)));
	const chosen = $derived(page.url.searchParams.get('node') ?? live.me);
	onMount(() => nodes.poll(REFRESH_MS));
</script>

<svelte:head><title>Background tasks · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div>
			<nav aria-label="Place"><a href="/cluster">Cluster</a></nav>
			<h1>Background tasks</h1>
		</div>
		<GuideLink page="OPERATIONS" section="check-the-cluster" text="Help" />
	</header>
	<p class="muted">Failing and overdue tasks come first. A machine reports what has happened since it started.</p>
	<Details label="Start, pause or limit repair"><RepairControls /></Details>

	<Loaded remote={nodes}>
		{#snippet children(all)}
			{#each all as node (node.node)}
				{@const open = node.node === chosen || node.tasks.some(({ state }) => state !== 'ok')}
				<section class="card" data-node={node.node}>
					{#if node.tasks.length}
						<!-- An attribute would be set again at each refresh, and fold what the reader has unfolded. -->
						<details {@attach (details) => void (details.open = open)}>
							<summary class="head break"><h2>{node.node}</h2> <span class="muted">{summary(node)}</span></summary>
							<TaskList tasks={node.tasks} />
						</details>
					{:else}
						<div class="head break"><h2>{node.node}</h2> <span class="muted">{summary(node)}</span></div>
					{/if}
				</section>
			{/each}
		{/snippet}
	</Loaded>
</div>

<style>
	.head {
		padding: 12px 16px;
	}
	summary {
		cursor: pointer;
		outline-offset: -3px;
		border-radius: var(--radius);
	}
	h2 {
		display: inline;
		margin-right: 8px;
	}
</style>
