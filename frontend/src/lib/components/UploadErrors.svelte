<!-- Why uploads failed, in full. A row of the list has room for only one line. -->
<script lang="ts">
	import { uploads } from '$lib/state/uploads.svelte';

	const MOST_SHOWN = 2;

	/** Messages that differ only in their figures have one cause. */
	const causes = $derived(new Map(uploads.ordered.flatMap(({ error }) => (error ? [[error.replace(/[\d.]+( \w*B\b)?/g, ''), error] as const] : []))));
</script>

{#each [...causes].slice(0, MOST_SHOWN) as [cause, message] (cause)}<p class="notice tone-bad break" role="alert">{message}</p>{/each}

<style>
	p {
		margin: 8px 12px;
	}
</style>
