<!-- The guide: its contents, one of its pages, or with `?q=` the results of a search. It uses no call of the API. -->
<script lang="ts">
	import { afterNavigate, goto } from '$app/navigation';
	import { page } from '$app/state';
	import Logo from '$lib/components/Logo.svelte';
	import MarkdownTree from '$lib/components/MarkdownTree.svelte';
	import { sectionsOf } from '$lib/content/guide';
	import { GuideSearch } from '$lib/content/guide-search';
	import { plural } from '$lib/format/format';
	import { GUIDE_HREF, guideHref } from '$lib/format/guide';
	import type { PageProps } from './$types';

	const { data }: PageProps = $props();

	const guide = $derived(data.guide);
	const search = $derived(new GuideSearch(guide.pages.flatMap(sectionsOf)));
	const name = $derived(page.params.name?.toLowerCase());
	const shown = $derived(guide.pages.find((candidate) => candidate.name === name));
	const query = $derived(page.url.searchParams.get('q') ?? '');
	const results = $derived(query ? search.find(query) : []);
	const title = $derived(query ? 'Search' : (shown?.title ?? 'Guide'));

	let typed = $state('');
	afterNavigate(({ type }) => {
		// The address lags behind the keyboard.
		if (type !== 'goto') typed = query;
	});

	function showResults(): void {
		const href = typed.trim() ? `${GUIDE_HREF}?q=${encodeURIComponent(typed)}` : GUIDE_HREF;
		void goto(href, { keepFocus: true, replaceState: query !== '' });
	}
</script>

<svelte:head><title>{title} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<a class="row brand" href={GUIDE_HREF}><Logo /><strong>KeplerFS guide</strong></a>
		<input class="input" type="search" aria-label="Search the guide" placeholder="Search the guide" bind:value={typed} oninput={showResults} />
		<!-- A tab that starts in the guide has not connected to the node. -->
		<a class="button" href="/" data-sveltekit-reload>Open KeplerFS</a>
	</header>
	<article class="card">
		<h1>{title}</h1>
		{#if query}
			<p class="muted" role="status">{results.length > 0 ? plural(results.length, 'section') : 'Nothing found. Try other words.'}</p>
			<ul class="grid">
				{#each results as { href, heading, page: { title: pageTitle }, excerpt } (href)}
					<li>
						<h2><a {href}>{heading === pageTitle ? heading : `${pageTitle} › ${heading}`}</a></h2>
						<p class="muted break">{excerpt}</p>
					</li>
				{/each}
			</ul>
		{:else if shown}
			{#key shown}<MarkdownTree nodes={shown.nodes} />{/key}
		{:else}
			{#if name}<p class="notice tone-info">The guide has no such page.</p>{/if}
			<MarkdownTree nodes={guide.contents} />
			<h2>Reference</h2>
			<ul class="references">
				{#each guide.pages.filter(({ isReference }) => isReference) as reference (reference.name)}
					<li><a href={guideHref(reference.name)}>{reference.title}</a></li>
				{/each}
			</ul>
		{/if}
	</article>
</div>

<style>
	.page {
		max-width: 920px;
	}
	.brand {
		color: var(--text);
	}
	.input {
		flex: 0 1 260px;
	}
	h1 {
		font-size: 2rem;
	}
	article {
		display: grid;
		grid-template-columns: minmax(0, 1fr);
		gap: 14px;
		padding: 24px clamp(16px, 4vw, 32px) 32px;
	}
	.references {
		columns: 220px;
		line-height: 2;
	}
	article :global {
		.markdown.markdown {
			max-width: none;
			padding: 0;
		}
		/* A diagram must not wrap. */
		.markdown.markdown pre {
			overflow-x: auto;
			white-space: pre;
		}
		.scroll {
			margin-top: 0.8em;
		}
		table {
			width: 100%;
			overflow-wrap: normal;
		}
		img {
			max-width: 100%;
		}
		[id] {
			scroll-margin-top: 16px;
		}
	}
	@media (max-width: 760px) {
		.input {
			flex: 1 1 100%;
			order: 1;
		}
	}
</style>
