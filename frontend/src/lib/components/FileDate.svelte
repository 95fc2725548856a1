<!-- When a photo was taken, if it says so. Any other file gets `fallback`. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { takenAt } from '$lib/content/taken';
	import { minute } from '$lib/format/format';
	import { typeOfStored } from '$lib/format/kind';
	import { Remote } from '$lib/state/remote.svelte';

	/** The parent makes a new component for each file. */
	const { name, size, contentType, fallback }: { name: string; size: number; contentType?: string | null; fallback: string } = $props();

	const taken = new Remote((signal) => takenAt((start, length) => api.readRange(name, start, length, signal), size));
	onMount(() => {
		if (/^image\/(jpeg|hei[cf]|avif)/.test(typeOfStored(name, contentType))) return taken.start();
	});
</script>

{taken.value ? `Taken ${minute(taken.value.getTime())}` : fallback}
