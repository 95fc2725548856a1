<!-- Ends each list that has system files, so that nothing is hidden without a trace. -->
<script lang="ts">
	import { plural } from '$lib/format/format';
	import { settings } from '$lib/state/settings.svelte';

	const { count, noun = 'system file' }: { count: number; noun?: string } = $props();
</script>

{#if count > 0}
	<label class="choice hint"><input type="checkbox" bind:checked={settings.showsSystemFiles} />Show {plural(count, noun)}</label>
{/if}

<style>
	label {
		width: fit-content;
		padding: 12px 16px;
	}
</style>
