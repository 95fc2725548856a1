<!-- A folder as square tiles with thumbnails. Only the tiles in sight exist. -->
<script lang="ts">
	import { tick, type Snippet } from 'svelte';
	import { bytes } from '$lib/format/format';
	import { isVisual, kindOf } from '$lib/format/kind';
	import { visible } from '$lib/format/names';
	import { drag, dropInto } from '$lib/state/drag';
	import type { Row } from '$lib/state/folder.svelte';
	import type { Selection } from '$lib/state/selection.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import FileIcon from './FileIcon.svelte';
	import FileName from './FileName.svelte';
	import Icon from './Icon.svelte';
	import SharingBadges from './SharingBadges.svelte';
	import Thumbnail from './Thumbnail.svelte';
	import VirtualList from './VirtualList.svelte';

	interface Props {
		selection: Selection;
		href: (name: string) => string;
		onopen: (event: MouseEvent, row: Row) => void;
		onmove?: ((names: string[], to: string) => void) | undefined;
		control: Snippet<[row: Row]>;
	}
	const { selection, href, onopen, onmove, control }: Props = $props();

	const MIN_TILE_PX = 170;
	const MIN_COLUMNS = 3;

	let width = $state(0);
	let frame: HTMLElement | undefined = $state();
	let list: VirtualList<number> | undefined = $state();
	const rows = $derived(selection.folder.rows);
	const columns = $derived(Math.max(MIN_COLUMNS, Math.floor(width / MIN_TILE_PX)));
	const side = $derived(Math.floor(width / columns));
	/** The index of the first tile of each line. */
	const lines = $derived(Array.from({ length: Math.ceil(rows.length / columns) }, (_, line) => line * columns));
	const isSelecting = $derived(selection.rows.length > 0);

	function onkeydown(event: KeyboardEvent, index: number): void {
		if (event.ctrlKey || event.metaKey || event.altKey) return;
		const last = rows.length - 1;
		const below = index < (lines.at(-1) ?? 0) ? Math.min(index + columns, last) : index;
		const to = { ArrowLeft: index - 1, ArrowRight: index + 1, ArrowUp: index - columns, ArrowDown: below, Home: 0, End: last }[event.key];
		if (to === undefined) return;
		event.preventDefault();
		if (rows[to]) void focusTile(to);
	}

	/** While nothing has the focus, the right arrow enters the grid. Up and down still scroll the page. */
	function enter(event: KeyboardEvent): void {
		const isUnfocused = event.target instanceof Element && event.target.matches('body, main') && !document.querySelector('dialog[open]');
		if (!frame || !isUnfocused || event.key !== 'ArrowRight' || event.ctrlKey || event.metaKey || event.altKey) return;
		void focusTile(Math.max(0, Math.ceil(-frame.getBoundingClientRect().top / side)) * columns);
	}

	export function reveal(index: number): void {
		list?.reveal(Math.floor(index / columns));
	}

	async function focusTile(index: number): Promise<void> {
		reveal(index);
		await tick();
		const link = frame?.querySelector<HTMLElement>(`[aria-posinset="${index + 1}"] > a`);
		link?.focus({ preventScroll: true });
		link?.scrollIntoView({ block: 'nearest' });
	}
</script>

<svelte:window onkeydown={enter} />

{#snippet tile(row: Row, index: number)}
	{@const label = visible(row.label)}
	{@const kind = row.kind === 'file' ? kindOf(row.name, row.file.content_type) : null}
	<div
		role="listitem"
		class="tile"
		class:visual={kind && isVisual(kind)}
		class:selected={selection.has(row.name)}
		aria-posinset={index + 1}
		aria-setsize={rows.length}
		data-row={row.name}
		draggable={!!onmove && session.may('write', row.name)}
		ondragstart={(event) => drag(event, selection.draggedWith(row.name))}
		{@attach row.kind === 'folder' && dropInto(row.name, onmove)}
	>
		<a data-opens href={href(row.name)} draggable="false" aria-label={label} title={visible(row.parent + row.label)} onclick={(event) => onopen(event, row)} onkeydown={(event) => onkeydown(event, index)}>
			<FileIcon name={row.name} contentType={row.kind === 'file' ? row.file.content_type : null} size={40} />
			{#if row.kind === 'file'}<Thumbnail file={row.file} />{/if}
			{#if kind === 'video'}<span class="play"><Icon name="play" size={20} /></span>{/if}
			<span class="name"><FileName {label} /></span>
		</a>
		{#if row.kind === 'folder' && row.sum}<span class="size hint number wide-only">{bytes(row.sum.size, settings.units)}</span>{/if}
		<input
			type="checkbox"
			aria-label="Select {row.kind === 'folder' ? 'the folder ' : ''}{label}"
			checked={selection.has(row.name)}
			onclick={(event) => selection.toggle(row.name, event.shiftKey)}
		/>
		<span class="control">{@render control(row)}</span>
		<span class="row wrap badges">
			<SharingBadges name={row.name} />
			{#if row.kind === 'file' && row.file.conflicts > 0}<span class="badge tone-warn"><Icon name="conflict" size={14} />conflict</span>{/if}
		</span>
	</div>
{/snippet}

<div bind:this={frame} class="frame" class:selecting={isSelecting} data-testid="grid">
	<div bind:clientWidth={width}>
		{#if side > 0}
			<VirtualList bind:this={list} items={lines} height={side} spare={1} key={(first) => first} role="list" label="Files">
				{#snippet row(first)}
					<div class="line" style:height="{side}px" style:grid-template-columns="repeat({columns}, minmax(0, 1fr))">
						{#each rows.slice(first, first + columns) as one, column (one.name)}{@render tile(one, first + column)}{/each}
					</div>
				{/snippet}
			</VirtualList>
		{/if}
	</div>
</div>

<style>
	.frame {
		--space: 3px;
		padding: calc(3 * var(--space));
	}
	.line {
		display: grid;
	}
	.tile {
		position: relative;
		margin: var(--space);
	}
	a {
		position: absolute;
		inset: 0;
		display: grid;
		place-items: center;
		overflow: hidden;
		border-radius: var(--radius-small);
		background: var(--sunken);
		color: var(--text);
		text-decoration: none;
		outline-offset: 0;
	}
	.play {
		position: absolute;
		padding: 8px;
		border-radius: 50%;
		background: rgb(0 0 0 / 55%);
		color: #fff;
	}
	a:not(:has(:global(img))) .play {
		display: none;
	}
	.size {
		position: absolute;
		inset: 10px 0 auto;
		text-align: center;
	}
	.name {
		position: absolute;
		inset: auto 0 0;
		display: flex;
		justify-content: center;
		padding: 6px 10px;
		background: var(--sunken);
		font-size: 0.93rem;
		font-weight: 520;
	}
	input,
	.control {
		position: absolute;
		top: 6px;
		opacity: 0;
	}
	input {
		left: 6px;
		width: 24px;
		height: 24px;
		margin: 0;
		border: 2px solid #fff;
		border-radius: 50%;
		background: rgb(0 0 0 / 25%);
		box-shadow: 0 0 2px rgb(0 0 0 / 60%);
		appearance: none;
		cursor: pointer;
	}
	input:checked {
		display: grid;
		place-content: center;
		background: var(--accent);
	}
	input:checked::before {
		content: '';
		width: 6px;
		height: 11px;
		margin-top: -2px;
		border: solid var(--on-accent);
		border-width: 0 2px 2px 0;
		rotate: 45deg;
	}
	.control {
		right: 6px;
		display: flex;
		border-radius: var(--radius-small);
		background: var(--surface);
	}
	.badges {
		gap: 4px;
		position: absolute;
		left: 6px;
		bottom: 36px;
	}
	/* A photo speaks for itself. */
	.visual:not(:hover, :focus-within) a:has(:global(img)) .name {
		opacity: 0;
	}
	.tile:is(:hover, :focus-within) :is(input, .control),
	.selecting input {
		opacity: 1;
	}
	.selected a::after,
	.tile:global(.drop-here) a::after {
		content: '';
		position: absolute;
		inset: 0;
		border: 3px solid var(--accent);
		border-radius: inherit;
		box-shadow: inset 0 0 0 2px var(--surface);
	}
	@media (hover: none) {
		input,
		.control {
			opacity: 1;
		}
		.control {
			top: 2px;
			right: 2px;
			background: var(--sunken);
		}
		/* The viewer has the same actions. */
		.visual a:has(:global(img)) ~ .control {
			display: none;
		}
	}
	@media (max-width: 760px) {
		.frame {
			--space: 1.5px;
		}
		.name {
			padding: 4px 6px;
			font-size: 0.86rem;
			line-height: 1.15;
		}
		/* The end of a long name gets a line of its own. */
		.name > :global(span) {
			flex-wrap: wrap;
			justify-content: center;
		}
		.badges {
			inset: 32px auto auto 6px;
			flex-direction: column;
			align-items: flex-start;
			gap: 0;
		}
	}
</style>
