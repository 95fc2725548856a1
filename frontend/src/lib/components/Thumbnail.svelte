<!-- A picture's small thumbnail, which covers its parent. Until it has loaded, or if there is none, nothing is shown. -->
<script lang="ts">
	import { loadThumbnail, mayHaveThumbnail, type Candidate } from '$lib/state/thumbnails';

	const { file, fit = 'cover' }: { file: Candidate; fit?: 'cover' | 'contain' } = $props();

	// A reloaded listing has new objects for the same files, which must not reload their thumbnails.
	const name = $derived(file.name);
	const cid = $derived(file.cid);
	const version = $derived(file.version);
	const isWanted = $derived(mayHaveThumbnail(file));
	let url = $state<string | null>(null);

	$effect(() => {
		if (!isWanted) return;
		const abort = new AbortController();
		let made: string | null = null;
		void loadThumbnail({ name, cid, version }, abort.signal).then((blob) => {
			if (blob && !abort.signal.aborted) url = made = URL.createObjectURL(blob);
		});
		return () => {
			abort.abort();
			url = null;
			// The image may still be reading the blob.
			setTimeout(() => made && URL.revokeObjectURL(made), 1_000);
		};
	});
</script>

{#if url}<img src={url} alt="" draggable="false" decoding="async" style:object-fit={fit} class:page={/\.pdf$/i.test(name)} onerror={() => (url = null)} data-thumbnail />{/if}

<style>
	img {
		position: absolute;
		inset: 0;
		width: 100%;
		height: 100%;
	}

	/* A document is recognized by its heading. */
	.page {
		object-position: top;
	}
</style>
