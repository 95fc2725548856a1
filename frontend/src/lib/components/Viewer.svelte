<!-- Shows files one at a time on the whole screen. Buttons, arrow keys and swipes go to the next and the previous one. -->
<script lang="ts">
	import type { FileEntry } from '$lib/api';
	import { modified } from '$lib/format/meta';
	import { bytes, count, day } from '$lib/format/format';
	import { kindOf } from '$lib/format/kind';
	import { shortName } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import { settings } from '$lib/state/settings.svelte';
	import { swipe } from '$lib/state/swipe';
	import FileDate from './FileDate.svelte';
	import FileName from './FileName.svelte';
	import Icon from './Icon.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';
	import Photo from './Photo.svelte';
	import Preview from './Preview.svelte';
	import Toasts from './Toasts.svelte';

	interface Props {
		/** Not empty. */
		files: FileEntry[];
		/** The name of the file to show first. */
		first: string;
		actions?: ((file: FileEntry) => MenuItem[]) | undefined;
		/** Called when the user goes to another file. */
		onshow: (name: string) => void;
		onclose: () => void;
	}
	const { files, first, actions, onshow, onclose }: Props = $props();
	const id = $props.id();

	// svelte-ignore state_referenced_locally
	let chosen = $state.raw({ name: first, index: Math.max(0, files.findIndex((one) => one.name === first)) });
	/** If the chosen file is deleted, the one that takes its place is shown. */
	const index = $derived.by(() => {
		const found = files.findIndex((one) => one.name === chosen.name);
		return found < 0 ? Math.min(chosen.index, files.length - 1) : found;
	});
	const file = $derived(files[index]);
	const isImage = $derived(!!file && kindOf(file.name, file.content_type) === 'image');
	let zoomed = $state(false);
	let dialog: HTMLDialogElement | undefined = $state();

	function show(to: number): void {
		const name = files[to]?.name;
		if (name === undefined) return;
		chosen = { name, index: to };
		zoomed = false;
		onshow(name);
	}

	function onkeydown(event: KeyboardEvent): void {
		const target = event.target instanceof Element ? event.target : document.body;
		// Players seek with the arrow keys, and a zoomed picture scrolls.
		const isTaken = target.closest('video, audio, select, [role=menu], .zoomed') || (target !== document.body && target.closest('dialog') !== dialog);
		const to = { ArrowLeft: index - 1, ArrowRight: index + 1, Home: 0, End: files.length - 1 }[event.key];
		if (to === undefined || isTaken || event.ctrlKey || event.metaKey || event.altKey) return;
		event.preventDefault();
		show(to);
	}

	function modal(element: HTMLDialogElement): () => void {
		const before = document.activeElement;
		element.showModal();
		element.focus();
		// Browsers also close a dialog by themselves, on Esc and on Android's back gesture.
		const closed = (): void => onclose();
		element.addEventListener('close', closed);
		return () => {
			element.removeEventListener('close', closed);
			element.close();
			if (before instanceof HTMLElement && before.isConnected) before.focus({ preventScroll: true });
		};
	}

	const onswipe = swipe((step) => show(index + step));
</script>

<svelte:window {onkeydown} />

<dialog bind:this={dialog} {@attach modal} class="dark-surface" tabindex="-1" aria-labelledby="{id}-name" data-testid="viewer">
	{#if file}
		<header>
			<button class="button bare square" aria-label="Close" title="Close" onclick={() => dialog?.close()}><Icon name="cross" size={20} /></button>
			<div class="title" aria-live="polite">
				<h2 id="{id}-name" aria-label={shortName(file.name)}><FileName label={shortName(file.name)} /></h2>
				<p class="hint cut number">
					{count(index + 1)} of {count(files.length)} · {bytes(file.size, settings.units)}<span class="wide-only">&nbsp;·</span><br class="narrow-only" />
					{#key file.cid}<FileDate name={file.name} size={file.size} contentType={file.content_type} fallback="Modified {day(modified(file))}" />{/key}
				</p>
			</div>
			{#if isImage}
				<button class="button bare square" aria-label="Original size" title="Original size" aria-pressed={zoomed} onclick={() => (zoomed = !zoomed)}><Icon name="zoom" size={20} /></button>
			{/if}
			<button class="button bare square" aria-label="Download" title="Download" onclick={() => void download(file.name)}><Icon name="download" size={20} /></button>
			{#if actions}<Menu label="More actions" small={false} items={() => actions(file)} />{/if}
		</header>
		<div class="stage" {@attach !zoomed && onswipe}>
			{#key `${file.cid}/${file.name}`}
				{#if isImage}<Photo {file} next={files[index + 1]} {zoomed} />
				{:else}<Preview name={file.name} cid={file.cid} size={file.size} contentType={file.content_type} place="viewer" />{/if}
			{/key}
		</div>
		{#if files.length > 1}
			<button class="step previous" aria-label="Previous file" aria-disabled={index === 0} onclick={() => show(index - 1)}><Icon name="back" size={24} /></button>
			<button class="step next" aria-label="Next file" aria-disabled={index === files.length - 1} onclick={() => show(index + 1)}><Icon name="chevron" size={24} /></button>
		{/if}
	{/if}
	<!-- A modal dialog covers the page's own messages. -->
	<Toasts />
</dialog>

<style>
	:global(html):has(dialog[open]:global(.dark-surface)) {
		overflow: hidden;
		overscroll-behavior: none;
	}
	dialog[open] {
		display: grid;
		grid-template: auto minmax(0, 1fr) / minmax(0, 1fr);
		width: 100vw;
		max-width: none;
		height: 100dvh;
		max-height: none;
		padding: env(safe-area-inset-top) env(safe-area-inset-right) env(safe-area-inset-bottom) env(safe-area-inset-left);
		border: 0;
		outline: 0;
		overflow: hidden;
		background: #08090c;
		color: var(--text);
	}
	header {
		display: flex;
		align-items: center;
		gap: 6px;
		padding: 8px 12px;
	}
	.title {
		flex: 1;
		min-width: 0;
		margin-left: 4px;
		line-height: 1.35;
	}
	.stage {
		position: relative;
		display: grid;
		grid-template: minmax(0, 1fr) / minmax(0, 1fr);
		place-items: center;
		margin: 0 76px 20px;
	}
	.step {
		position: absolute;
		top: 50%;
		display: grid;
		place-items: center;
		width: 46px;
		height: 46px;
		padding: 0;
		border: 0;
		border-radius: 50%;
		background: var(--sunken);
		cursor: pointer;
	}
	.step:hover {
		background: var(--line);
	}
	.step[aria-disabled='true'] {
		opacity: 0.3;
		cursor: default;
	}
	.previous {
		left: 15px;
	}
	.next {
		right: 15px;
	}
	/* A narrow screen has no room beside the picture. */
	@media (max-width: 760px) and (orientation: portrait) {
		.stage {
			margin: 0 0 74px;
		}
		.hint {
			position: absolute;
			inset: auto 66px calc(21px + env(safe-area-inset-bottom));
			font-size: 0.86rem;
			text-align: center;
		}
		.step {
			top: auto;
			bottom: calc(14px + env(safe-area-inset-bottom));
		}
	}
</style>
