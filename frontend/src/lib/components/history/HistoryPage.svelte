<!-- The frame of the trash, the history page and a folder's past: the way back to the folder, a title and actions. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import { shortName } from '$lib/format/names';
	import Crumbs from '../Crumbs.svelte';
	import Sentence from '../Sentence.svelte';

	const { prefix, title, actions, children }: { prefix: string; title: string; actions?: Snippet; children: Snippet } = $props();
</script>

<svelte:head><title>{title} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div>
			<Crumbs {prefix} />
			<h1 class="break"><Sentence text={title} names={[shortName(prefix)]} /></h1>
		</div>
		<div class="row wrap">{@render actions?.()}</div>
	</header>
	{@render children()}
</div>
