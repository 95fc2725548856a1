<!-- A labelled input for an address, a key or a path, which the browser must not correct. -->
<script lang="ts">
	import type { HTMLInputAttributes } from 'svelte/elements';

	interface Props extends HTMLInputAttributes {
		label: string;
		hint?: string;
		value: string;
	}
	let { label, hint, value = $bindable(), ...attributes }: Props = $props();
	const id = $props.id();
</script>

<div class="field">
	<label class="label" for={id}>{label}</label>
	<input {id} class="input" autocomplete="off" autocapitalize="off" spellcheck="false" aria-describedby={hint && `${id}-hint`} {...attributes} bind:value />
	{#if hint}<p id="{id}-hint" class="hint">{hint}</p>{/if}
</div>
