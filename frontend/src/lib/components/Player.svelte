<!-- Plays audio or video. A file's URL expires within minutes, so the player renews it and continues where it was. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type Picture } from '$lib/api';
	import { largeThumbnailUrl } from '$lib/state/thumbnails';

	interface Props {
		kind: 'audio' | 'video';
		/** The preview makes a new player for each file. */
		file: Picture;
		url: string;
		autoplay: boolean;
		onunplayable: () => void;
		/** A browser that lacks a video's codec may play its sound and report no error. */
		onpicture: (hasPicture: boolean) => void;
	}
	const { kind, file, url, autoplay, onunplayable, onpicture }: Props = $props();

	type MediaEvent = { currentTarget: HTMLMediaElement };

	/** A URL that fails sooner than this has not expired. */
	const MIN_URL_AGE_MS = 60_000;

	let poster = $state<string | null>(null);
	let renewedAt = 0;
	let isReloading = false;
	/** An element forgets its position and pauses when it fails. */
	let position = 0;
	// svelte-ignore state_referenced_locally
	let isPlaying = autoplay;

	onMount(() => {
		const abort = new AbortController();
		if (kind === 'video') void largeThumbnailUrl(file, abort.signal).then((made) => (poster = made));
		return () => abort.abort();
	});

	function remember({ currentTarget: media }: MediaEvent): void {
		if (!isReloading && !media.error) [position, isPlaying] = [media.currentTime, !media.paused];
	}

	async function renew(event: Event): Promise<void> {
		const media = event.currentTarget as HTMLMediaElement;
		if (api.isOpen() || Date.now() - renewedAt < MIN_URL_AGE_MS) return onunplayable();
		renewedAt = Date.now();
		const renewed = await api.address(file.name, { version: file.version }).catch(() => null);
		if (!media.isConnected) return;
		if (renewed === null) return onunplayable();
		isReloading = true;
		media.autoplay = isPlaying;
		media.defaultPlaybackRate = media.playbackRate;
		media.src = renewed;
	}

	function resume({ currentTarget: media }: MediaEvent): void {
		if (isReloading) media.currentTime = position;
		isReloading = false;
		checkPicture({ currentTarget: media });
	}

	function checkPicture({ currentTarget: media }: MediaEvent): void {
		if (media instanceof HTMLVideoElement && !isReloading) onpicture(media.videoWidth > 0);
	}

	const events = { onseeking: remember, ontimeupdate: remember, onplay: remember, onpause: remember, onerror: renew, onloadedmetadata: resume };
</script>

{#if kind === 'audio'}
	<audio src={url} controls {autoplay} preload="metadata" {...events}></audio>
{:else}
	<video src={url} {poster} controls playsinline {autoplay} preload="metadata" {...events} onresize={checkPicture}></video>
{/if}
