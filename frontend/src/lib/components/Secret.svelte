<!-- Something to copy that is shown once: a text of one or more lines with its button. -->
<script lang="ts">
	import Copy from './Copy.svelte';

	const { label, text }: { label: string; text: string } = $props();
</script>

<div class="secret">
	<header><h3>{label}</h3><Copy {text} label="Copy {label}" shown="Copy" /></header>
	<pre translate="no">{text}</pre>
</div>

<style>
	.secret {
		min-width: 0;
		padding: 4px 6px 12px 14px;
		border-radius: var(--radius-small);
		background: var(--sunken);
	}
	header {
		display: flex;
		align-items: center;
		justify-content: space-between;
	}
	pre {
		padding-right: 8px;
		white-space: pre-wrap;
		/* A secret is no word: it begins on the line of what it is for. */
		word-break: break-all;
		font-size: 0.89rem;
		line-height: 1.6;
	}
</style>
