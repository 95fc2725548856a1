<!-- Says which encoding was guessed for a text, and offers the others. -->
<script lang="ts">
	import { CODE_PAGES } from '$lib/content/code-pages';
	import { chooseEncoding } from '$lib/state/encoding-choice.svelte';

	const { name, encoding }: { name: string; encoding: string } = $props();

	const OPTIONS = [...CODE_PAGES, { encoding: 'utf-8', label: 'Unicode (UTF-8)' }];
</script>

<label class="row wrap hint">
	Wrong letters? Try another encoding:
	<select class="select" value={encoding} onchange={(event) => chooseEncoding(name, event.currentTarget.value)}>
		{#if !OPTIONS.some((option) => option.encoding === encoding)}<option value={encoding}>{encoding}</option>{/if}
		{#each OPTIONS as option (option.encoding)}<option value={option.encoding}>{option.label}</option>{/each}
	</select>
</label>

<style>
	select {
		width: auto;
		color: var(--text);
	}
</style>
