<!-- The frame of a page below one of the screens. -->
<script lang="ts">
	import type { Snippet } from 'svelte';

	interface Props {
		title: string;
		parent: { label: string; href: string };
		actions?: Snippet;
		children: Snippet;
	}
	const { title, parent, actions, children }: Props = $props();
</script>

<svelte:head><title>{title} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div>
			<nav aria-label="Place"><a href={parent.href}>{parent.label}</a></nav>
			<h1 class="break">{title}</h1>
		</div>
		{@render actions?.()}
	</header>
	{@render children()}
</div>

<style>
	.page {
		grid-template-columns: minmax(0, 860px);
	}
</style>
