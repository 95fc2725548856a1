<!-- A name on one line, shortened in its middle. Screen readers would read two words, so give the parent an `aria-label`. -->
<script lang="ts">
	import { splitEnd } from '$lib/format/names';

	const { label }: { label: string } = $props();
	const [start, end] = $derived(splitEnd(label));
</script>

<span class="parts" translate="no"><span class="cut" dir="auto">{start}</span>{end}</span>

<style>
	span {
		white-space: pre;
	}
	.parts {
		display: flex;
		min-width: 0;
		overflow: hidden;
	}
</style>
