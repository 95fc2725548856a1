<!-- The bar above a folder's contents: search, order and layout, or what can be done with the selection. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import { bytes, count, plural } from '$lib/format/format';
	import { downloadSelection } from '$lib/state/download';
	import { isKeyTaken } from '$lib/state/rows';
	import type { Selection } from '$lib/state/selection.svelte';
	import { settings, type SortKey } from '$lib/state/settings.svelte';
	import Icon from './Icon.svelte';

	interface Props {
		selection: Selection;
		/** Further buttons while nothing is selected. */
		children?: Snippet;
		/** Further buttons for the selection. */
		selectionActions?: Snippet;
	}
	const { selection, children, selectionActions }: Props = $props();

	const ORDERS: [key: SortKey, descending: boolean, label: string][] = [
		['name', false, 'A to Z'],
		['name', true, 'Z to A'],
		['modified', true, 'Newest first'],
		['modified', false, 'Oldest first'],
		['size', true, 'Largest first'],
		['size', false, 'Smallest first'],
		['type', false, 'By type'],
		['type', true, 'By type, reversed']
	];

	const folder = $derived(selection.folder);
	const files = $derived(folder.rows.flatMap((row) => (row.kind === 'file' ? [row.file] : [])));
	const totalBytes = $derived(files.reduce((sum, file) => sum + file.size, 0));
	const order = $derived(ORDERS.findIndex(([key, descending]) => key === settings.sort && descending === settings.descending));
	let input: HTMLInputElement | undefined = $state();

	function setOrder(index: number): void {
		const [key, descending] = ORDERS[index] ?? ['name', false];
		settings.sortBy(key, descending);
	}

	function onkeydown(event: KeyboardEvent): void {
		if (event.key !== '/' || isKeyTaken(event) || event.ctrlKey || event.metaKey || event.altKey) return;
		event.preventDefault();
		input?.focus();
	}
</script>

<svelte:window {onkeydown} />

<div class="tools" class:selecting={selection.rows.length > 0} class:searching={folder.isFiltered} data-testid="tools">
	{#if selection.rows.length > 0}
		<div class="row lead">
			<button class="button bare square small" aria-label="Clear the selection" title="Clear the selection" onclick={() => selection.clear()}><Icon name="cross" size={16} /></button>
			<p role="status"><strong>{count(selection.rows.length)}</strong> selected</p>
			{#if !selection.isAll}<button class="button bare small compact" onclick={() => selection.selectAll()}><Icon name="selectAll" size={16} /><span>Select all {count(folder.rows.length)}</span></button>{/if}
		</div>
		<div class="row wrap rest">
			<button class="button small compact" onclick={() => void downloadSelection(selection)}><Icon name="download" size={16} /><span>Download</span></button>
			{@render selectionActions?.()}
		</div>
	{:else}
		<div class="row lead">
			<label class="search">
				<span class="hidden">Search</span>
				<Icon name="search" size={16} />
				<input bind:this={input} id="filter" class="input" type="search" placeholder={folder.searchesEverywhere ? 'Search all folders' : 'Search'} bind:value={folder.filter} autocomplete="off" />
			</label>
			{#if folder.isFiltered}<label class="choice muted"><input type="checkbox" bind:checked={folder.searchesSubfolders} />{folder.searchesEverywhere ? 'Everywhere' : 'In subfolders'}</label>{/if}
		</div>
		<div class="row wrap rest">
			<p class="hint number total" role="status">
				{#if folder.search.running}Searching…
				{:else if folder.isFiltered}{plural(folder.rows.length, 'result')}{folder.search.found?.next ? ' so far' : ''}
				{:else if folder.loading}Reading… {count(folder.files.length)}
				{:else}{plural(folder.rows.length, 'entry', 'entries')}{#if files.length > 0}, <span class="cut">{bytes(totalBytes, settings.units)}</span>{/if}{/if}
			</p>
			{@render children?.()}
			<span class="order" class:narrow-only={folder.layout === 'list'}>
				<span class="button bare square"><Icon name="sort" /></span>
				<select class="select" aria-label="Order" value={order} onchange={(event) => setOrder(Number(event.currentTarget.value))}>
					{#each ORDERS as [, , label], index (label)}<option value={index}>{label}</option>{/each}
				</select>
			</span>
			<div class="layouts" role="group" aria-label="Layout">
				{#each [['list', 'List'], ['grid', 'Grid']] as const as [layout, label] (layout)}
					<button class="button bare square" aria-label={label} title={label} aria-pressed={folder.layout === layout} onclick={() => settings.setLayout(folder.prefix, layout)}><Icon name={layout} /></button>
				{/each}
			</div>
		</div>
	{/if}
</div>

<style>
	.tools {
		display: flex;
		flex-wrap: wrap;
		align-items: center;
		gap: 8px 16px;
		min-height: 54px;
		padding: 8px 12px 8px 16px;
		border-bottom: 1px solid var(--line);
		background: var(--surface);
	}
	.selecting {
		position: sticky;
		top: 0;
		z-index: 5;
		padding-left: 10px;
	}
	.rest {
		flex: 1 1 620px;
		justify-content: flex-end;
		gap: 8px;
	}
	.selecting .rest {
		flex-basis: auto;
	}
	.total {
		flex: 1 1 0;
		min-width: 4em;
		line-height: 1.25;
	}
	.search {
		position: relative;
		width: 220px;
	}
	.search > :global(svg) {
		position: absolute;
		left: 10px;
		top: 50%;
		translate: 0 -50%;
		color: var(--muted);
		pointer-events: none;
	}
	.search .input {
		padding-left: 33px;
	}
	.choice {
		gap: 6px;
		white-space: nowrap;
	}
	.select {
		max-width: 10em;
		border-color: var(--line);
	}
	.layouts {
		display: flex;
	}
	/* A wide list is sorted by its column headers. */
	@media (min-width: 761px) {
		.order > .button {
			display: none;
		}
	}
	@media (max-width: 760px) {
		.tools {
			flex-wrap: nowrap;
			gap: 4px;
			/* Equal with and without a selection, so that the rows stay under the finger. */
			height: 56px;
			padding: 0 8px;
		}
		.lead {
			flex: 1;
			line-height: 1.2;
		}
		.selecting .lead,
		.rest {
			gap: 4px;
		}
		.rest {
			flex: none;
		}
		/* For screen readers only. */
		.total {
			position: absolute;
			clip-path: inset(50%);
		}
		.layouts [aria-pressed='true'],
		.searching .layouts {
			display: none;
		}
		.search {
			flex: 1;
			width: auto;
		}
		/* The icon stands in for the list of orders, which lies invisibly on top of it. */
		.order {
			position: relative;
			display: flex;
			border-radius: var(--radius-small);
		}
		.order:has(:focus-visible) {
			outline: 2px solid var(--accent);
		}
		.select {
			position: absolute;
			inset: 0;
			width: 100%;
			opacity: 0;
		}
	}
</style>
