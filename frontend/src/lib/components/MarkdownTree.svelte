<!-- Shows parsed Markdown. -->
<script lang="ts">
	import type { MarkdownNode } from '$lib/content/markdown';

	const { nodes }: { nodes: MarkdownNode[] } = $props();
</script>

{#snippet tree(nodes: MarkdownNode[])}
	{#each nodes as node, index (index)}
		{#if typeof node === 'string'}{node}{:else if node.children.length === 0}<svelte:element this={node.tag} {...node.attributes} />{:else}<svelte:element this={node.tag} {...node.attributes}>{@render tree(node.children)}</svelte:element>{/if}
	{/each}
{/snippet}

<div class="markdown" data-testid="markdown">{@render tree(nodes)}</div>

<style>
	.markdown {
		width: 100%;
		max-width: 84ch;
		margin: 0 auto;
		padding: 24px clamp(16px, 4vw, 32px) 32px;
		font-size: 1.07rem;
		line-height: 1.6;
		overflow-wrap: anywhere;
	}
	.markdown :global {
		:is(p, ul, ol, pre, table, blockquote, hr):not(:first-child) {
			margin-top: 0.8em;
		}
		:is(h2, h3, h4, h5, h6) {
			margin: 1.3em 0 0;
			font-size: 1em;
			line-height: 1.3;
		}
		:is(h2, h3, h4, h5, h6):first-child {
			margin-top: 0;
		}
		h2 {
			font-size: 1.5em;
		}
		h3 {
			font-size: 1.2em;
		}
		ul,
		ol {
			padding-left: 1.8em;
			list-style: revert;
		}
		li > :is(ul, ol):not(:first-child) {
			margin-top: 0;
		}
		[data-task] {
			list-style: none;
			text-indent: -1.2em;
		}
		[data-task] * {
			text-indent: 0;
		}
		a {
			text-decoration: underline;
		}
		code,
		pre,
		[data-image] {
			padding: 1px 5px;
			border-radius: 5px;
			background: var(--sunken);
		}
		pre {
			padding: 12px 14px;
			white-space: pre-wrap;
		}
		blockquote {
			margin: 0;
			padding-left: 14px;
			border-left: 3px solid var(--line-strong);
			color: var(--muted);
		}
		hr {
			border: 0;
			border-top: 1px solid var(--line);
		}
		table {
			border-collapse: collapse;
		}
		th,
		td {
			padding: 5px 12px;
			border: 1px solid var(--line);
			text-align: left;
		}
		[data-align='center'] {
			text-align: center;
		}
		[data-align='right'] {
			text-align: right;
		}
	}
</style>
