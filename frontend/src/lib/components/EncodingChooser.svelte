<!-- Asks for the encoding of a text that does not decode as Unicode. -->
<script lang="ts">
	import { ENCODINGS } from '$lib/content/encoding';
	import { chooseEncoding } from '$lib/state/encoding-choice.svelte';

	/** `isValid` says whether the text decodes in `encoding`. */
	const { name, encoding, isValid }: { name: string; encoding: string; isValid: boolean } = $props();
</script>

<label class="row wrap" class:hint={isValid}>
	{isValid ? 'Wrong letters?' : 'Some letters cannot be read.'} Try another encoding:
	<select class="select" value={encoding} onchange={(event) => chooseEncoding(name, event.currentTarget.value)}>
		{#each Object.entries(ENCODINGS) as [value, label] (value)}<option {value}>{label}</option>{/each}
	</select>
</label>

<style>
	select {
		width: auto;
		color: var(--text);
	}
</style>
