<!-- A picture in the viewer. A large one appears as its thumbnail, then at screen size, and as the original only when zoomed. -->
<script lang="ts">
	import { api, type FileEntry } from '$lib/api';
	import { isHeif, typeOfStored } from '$lib/format/kind';
	import { shortName } from '$lib/format/names';
	import { explain } from '$lib/state/explain';
	import { largeThumbnailUrl, mayHaveThumbnail } from '$lib/state/thumbnails';
	import Icon from './Icon.svelte';
	import Thumbnail from './Thumbnail.svelte';

	interface Props {
		/** The viewer makes a new component for each file and each of its versions. */
		file: FileEntry;
		/** Preloaded once this one is shown. */
		next: FileEntry | undefined;
		zoomed: boolean;
	}
	const { file, next, zoomed }: Props = $props();

	/** A smaller file loads as fast as its large thumbnail would. */
	const MIN_REDUCED_BYTES = 600_000;

	/** A thumbnail of a GIF would lose its animation. */
	const isWorthReducing = (one: FileEntry): boolean =>
		(one.size >= MIN_REDUCED_BYTES || isHeif(one.name, one.content_type)) && mayHaveThumbnail(one) && typeOfStored(one.name, one.content_type) !== 'image/gif';

	const name = $derived(file.name);
	const cid = $derived(file.cid);
	let originalFailed = $state(false);
	const isReduced = $derived(isWorthReducing(file) && (!zoomed || originalFailed));
	let url = $state<string | null>(null);
	let loaded = $state(false);
	let failure = $state<string | null>(null);

	$effect(() => {
		const abort = new AbortController();
		const reduced = isReduced ? largeThumbnailUrl({ name, cid }, abort.signal) : Promise.resolve(null);
		reduced
			.then(async (thumbnail) => {
				abort.signal.throwIfAborted();
				url = thumbnail ?? (await api.address(name, {}, abort.signal));
			})
			.catch((error: unknown) => {
				if (!abort.signal.aborted) failure = explain(error);
			});
		return () => abort.abort();
	});

	/** If the browser cannot decode the original, zooming shows the large thumbnail. */
	function onerror(): void {
		if (!isReduced && isWorthReducing(file)) [originalFailed, url] = [true, null];
		else failure = 'This browser cannot show the picture. Download it to open it in another app.';
	}

	function onload({ currentTarget: image }: Event): void {
		loaded = true;
		if (zoomed && image instanceof Element) image.scrollIntoView({ block: 'center', inline: 'center' });
		// If this fails, it is tried again when that picture is shown.
		if (next && isWorthReducing(next)) api.browse.thumbnail(next, 'large').catch(() => {});
	}
</script>

{#if failure}
	<div class="empty"><Icon name="image" size={40} /><p>{failure}</p></div>
{:else}
	<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
	<div class="photo" class:zoomed tabindex={zoomed ? 0 : undefined} role="group" aria-label="Picture" aria-busy={!loaded}>
		{#if !loaded}
			<p class="muted">Loading…</p>
			{#if isReduced}<Thumbnail {file} fit="contain" />{/if}
		{/if}
		{#if url}
			<img src={url} alt={shortName(name)} draggable="false" class:loaded {onload} {onerror} />
		{/if}
	</div>
{/if}

<style>
	.photo {
		position: absolute;
		inset: 0;
		display: grid;
		place-items: center;
		outline-offset: -2px;
	}
	img {
		position: absolute;
		inset: 0;
		max-width: 100%;
		max-height: 100%;
		margin: auto;
	}
	.loaded {
		background: var(--checkerboard);
	}
	.zoomed {
		place-items: start;
		overflow: auto;
	}
	.zoomed img {
		position: static;
		max-width: none;
		max-height: none;
	}
</style>
