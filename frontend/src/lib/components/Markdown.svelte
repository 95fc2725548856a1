<!-- Formatted Markdown. Until the parser has loaded, or if it cannot be loaded, the source is shown. -->
<script lang="ts">
	import { loadMarkdown } from '$lib/content/libraries';
	import { element, parseMarkdown, type MarkdownNode } from '$lib/content/markdown';
	import MarkdownTree from './MarkdownTree.svelte';

	const { source }: { source: string } = $props();

	let library = $state.raw<Awaited<ReturnType<typeof loadMarkdown>> | null>(null);
	let hasFailed = $state(false);
	loadMarkdown().then(
		(loaded) => (library = loaded),
		() => (hasFailed = true)
	);

	const nodes: MarkdownNode[] = $derived.by(() => {
		if (library) return parseMarkdown(library.default, source);
		const plain = element('pre', {}, [source]);
		return hasFailed ? [element('p', { class: 'hint' }, ['Formatting could not be loaded. Reload the page to try again.']), plain] : [plain];
	});
</script>

<MarkdownTree {nodes} />
