<!--
	Shows a stored file without letting it do anything.

	Text, HTML and scripts are shown as text. Images, sound and film go to elements that run nothing (an
	SVG in an <img> has no scripts). A PDF goes to the browser's own viewer as a blob whose type is fixed
	here, so it is a PDF or nothing. A browser without a viewer gets the node's picture of the first page.
-->
<script lang="ts">
	import { api } from '$lib/api';
	import { looksBinary, MAX_EDIT_BYTES, readText } from '$lib/content/text';
	import { hasPdfViewer } from '$lib/format/device';
	import { bytes } from '$lib/format/format';
	import { isHeif, isMarkdown, kindOf } from '$lib/format/kind';
	import { download } from '$lib/state/download';
	import { chosenEncoding } from '$lib/state/encoding-choice.svelte';
	import { explain } from '$lib/state/explain';
	import { settings } from '$lib/state/settings.svelte';
	import { largeThumbnailUrl } from '$lib/state/thumbnails';
	import EncodingChooser from './EncodingChooser.svelte';
	import Icon from './Icon.svelte';
	import Markdown from './Markdown.svelte';
	import Player from './Player.svelte';

	interface Props {
		name: string;
		cid: string;
		version?: string | undefined;
		size: number;
		contentType?: string | null | undefined;
		/** `page` and `viewer` format Markdown and use more room; the viewer also starts playback. */
		place?: 'inset' | 'page' | 'viewer';
		/** The editor needs an encoding for the whole file, so the preview checks all of it. */
		editable?: boolean;
	}
	const props: Props = $props();
	// The page reads the file's state anew every few seconds: what is equal is no reason to load it again.
	const name = $derived(props.name);
	const cid = $derived(props.cid);
	const version = $derived(props.version);
	const size = $derived(props.size);
	const contentType = $derived(props.contentType ?? null);

	const place = $derived(props.place ?? 'inset');

	const TEXT_BYTES = 256 << 10;
	const readBytes = $derived(props.editable && size <= MAX_EDIT_BYTES ? MAX_EDIT_BYTES : TEXT_BYTES);
	const PDF_BYTES = 128 << 20;
	type Shown =
		| { kind: 'text'; start: Uint8Array; whole: boolean }
		| { kind: 'url'; as: 'image' | 'audio' | 'video' | 'pdf'; url: string }
		| { kind: 'first-page'; url: string }
		| { kind: 'none'; why: string };

	let shown = $state.raw<Shown | null>(null);
	let failed = $state<string | null>(null);
	let hasPicture = $state(true);

	$effect(() => {
		const abort = new AbortController();
		let made: string | null = null;
		shown = null;
		failed = null;
		hasPicture = true;
		prepare(name, version, abort.signal, (url) => (made = url))
			.then((result) => {
				if (!abort.signal.aborted) shown = result;
			})
			.catch((error: unknown) => {
				if (!abort.signal.aborted) failed = explain(error);
			});
		return () => {
			abort.abort();
			if (made) URL.revokeObjectURL(made);
		};
	});

	async function prepare(
		of: string,
		at: string | undefined,
		signal: AbortSignal,
		onMade: (url: string) => void
	): Promise<Shown> {
		const kind = kindOf(of, contentType);
		if (kind === 'other' || kind === 'archive') {
			const { bytes: start, whole } = await api.readStart(of, 4096, at, signal);
			if (whole && !looksBinary(readText(start))) return { kind: 'text', start, whole };
			return { kind: 'none', why: 'There is no preview for this kind of file.' };
		}
		if (kind === 'text') {
			const { bytes: start, whole } = await api.readStart(of, readBytes, at, signal);
			return { kind: 'text', start, whole };
		}
		const converted = isHeif(of, contentType) && (await largeThumbnailUrl({ name: of, cid, version: at }, signal));
		if (converted) return { kind: 'url', as: 'image', url: converted };
		if (kind !== 'pdf') return { kind: 'url', as: kind, url: await api.address(of, { version: at }, signal) };
		if (!hasPdfViewer(navigator)) {
			const url = await largeThumbnailUrl({ name: of, cid, version: at }, signal);
			return url ? { kind: 'first-page', url } : { kind: 'none', why: 'This browser cannot show a PDF here. Download it to read it.' };
		}
		if (size > PDF_BYTES) return { kind: 'none', why: `PDFs over ${bytes(PDF_BYTES, settings.units)} are not shown here.` };
		const blob = await api.readAll(of, at, signal);
		const url = URL.createObjectURL(new Blob([blob], { type: 'application/pdf' }));
		onMade(url);
		// To the viewer: no list of pages beside the page, which fills the width.
		return { kind: 'url', as: kind, url: `${url}#navpanes=0&view=FitH` };
	}

	const unplayable = () => (failed = 'This browser cannot show the file. Download it to open it in another app.');
</script>

{#snippet downloadButton()}
	<button class="button" onclick={() => void download(name, version)}><Icon name="download" />Save the file</button>
{/snippet}

{#snippet incomplete(why: string)}
	<div class="note row wrap spread" role="status"><p>{why}</p>{@render downloadButton()}</div>
{/snippet}

<div class="preview in-{place}" data-testid="preview">
	{#if failed}
		<div class="empty"><Icon name="warn" size={28} /><p>{failed}</p>{@render downloadButton()}</div>
	{:else if !shown}
		<div class="empty"><p>Loading the preview…</p></div>
	{:else if shown.kind === 'none'}
		<div class="empty"><Icon name="file" size={28} /><p>{shown.why}</p>{@render downloadButton()}</div>
	{:else if shown.kind === 'first-page'}
		<img class="first-page" src={shown.url} alt="The first page" />
		{@render incomplete('This browser shows only the first page here. Download the PDF to read all of it.')}
	{:else if shown.kind === 'text'}
		{@const { text, encoding, needsChoice, isValid } = readText(shown.start, { chosen: chosenEncoding(name), isWhole: shown.whole, limit: TEXT_BYTES })}
		{#if needsChoice}<div class="question"><EncodingChooser {name} {encoding} {isValid} /></div>{/if}
		{#if place !== 'inset' && isMarkdown(name, contentType)}
			<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
			<div class="paper" tabindex="0" aria-label="Text of the file" role="region"><Markdown source={text} /></div>
		{:else}
			<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
			<pre translate="no" tabindex="0" aria-label={version ? `Text of version ${version}` : 'Text of the file'} role="region">{text}</pre>
		{/if}
		{#if !shown.whole || shown.start.length > TEXT_BYTES}<p class="hint note">The first {bytes(TEXT_BYTES, settings.units)} of {bytes(size, settings.units)}.</p>{/if}
	{:else if shown.as === 'image'}
		<img src={shown.url} alt="Preview" onerror={unplayable} />
	{:else if shown.as === 'audio' || shown.as === 'video'}
		<Player kind={shown.as} file={{ name, cid, version }} url={shown.url} autoplay={place === 'viewer'} onunplayable={unplayable} onpicture={(has) => (hasPicture = has)} />
		{#if !hasPicture}{@render incomplete('This browser plays only the sound of this video. It may lack the format, such as HEVC from an iPhone. Download the video to watch it in another app.')}{/if}
	{:else}
		<iframe src={shown.url} title="Preview of the PDF" referrerpolicy="no-referrer"></iframe>
	{/if}
</div>

<style>
	.preview {
		display: grid;
		min-width: 0;
		overflow: hidden;
		background: var(--sunken);
	}
	pre {
		max-height: 56vh;
		padding: 14px 16px;
		overflow: auto;
		white-space: pre-wrap;
		overflow-wrap: anywhere;
		font-size: 0.9rem;
		line-height: 1.55;
	}
	pre:focus-visible {
		outline-offset: -2px;
	}
	img {
		max-width: 100%;
		max-height: 56vh;
		margin: auto;
		object-fit: contain;
		background: var(--checkerboard);
	}
	.preview :global(video) {
		width: 100%;
		max-height: 60vh;
		background: #000;
	}
	.preview :global(audio) {
		width: calc(100% - 32px);
		margin: 24px 16px;
	}
	iframe {
		width: 100%;
		height: 70vh;
		border: 0;
	}
	.paper {
		overflow: auto;
		background: var(--surface);
		outline-offset: -2px;
	}
	.in-page :global(:is(pre, img, video)) {
		max-height: 72vh;
	}
	.in-viewer {
		width: min(1000px, 100%);
		max-height: 100%;
		grid-template-rows: minmax(0, 1fr);
		border-radius: var(--radius);
	}
	.in-viewer:has(.question) {
		grid-template-rows: auto minmax(0, 1fr);
	}
	.in-viewer pre {
		max-height: none;
	}
	.in-viewer:global(:has(video, iframe)) {
		width: 100%;
		height: 100%;
		border-radius: 0;
	}
	.in-viewer :global(:is(video, iframe)) {
		height: 100%;
		max-height: none;
	}
	.in-viewer:global(:has(audio, .empty)) {
		width: min(560px, 100% - 24px);
	}
	.preview .first-page {
		max-height: 50vh;
	}
	.question {
		padding: 8px 16px;
		border-bottom: 1px solid var(--line);
	}
	.note {
		padding: 8px 16px;
		border-top: 1px solid var(--line);
	}
</style>
