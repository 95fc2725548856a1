<!-- The contents of a folder as a list or a grid, with the viewer. Owners and holders of a link see the same. -->
<script lang="ts">
	import { untrack, type Snippet } from 'svelte';
	import { beforeNavigate, replaceState } from '$app/navigation';
	import { page } from '$app/state';
	import type { FileEntry } from '$lib/api';
	import { isMedia, kindOf } from '$lib/format/kind';
	import type { Row } from '$lib/state/folder.svelte';
	import type { Selection } from '$lib/state/selection.svelte';
	import FileGrid from './FileGrid.svelte';
	import FileTable from './FileTable.svelte';
	import Icon from './Icon.svelte';
	import ListViewer, { view } from './ListViewer.svelte';
	import type { MenuItem } from './Menu.svelte';
	import SelectionControls from './SelectionControls.svelte';
	import SystemFilesSwitch from './SystemFilesSwitch.svelte';

	interface Props {
		selection: Selection;
		/** The page of a file or folder. */
		href: (name: string) => string;
		/** The button at the end of a row. */
		control: Snippet<[row: Row]>;
		/** Explains an empty folder. */
		empty: Snippet;
		/** The context menu of a row. */
		rowItems: (row: Row) => MenuItem[];
		/** The context menu of several rows, after Download. */
		selectionItems?: MenuItem[];
		viewerActions?: (file: FileEntry) => MenuItem[];
		onmove?: (names: string[], to: string) => void;
		onresolve?: (name: string) => void;
	}
	const { selection, href, control, empty, rowItems, selectionItems = [], viewerActions, onmove, onresolve }: Props = $props();
	const folder = $derived(selection.folder);
	const files = $derived(folder.rows.flatMap((row) => (row.kind === 'file' ? [row.file] : [])));

	let list: FileGrid | FileTable | undefined = $state();

	function reveal(name: string): void {
		const index = folder.rows.findIndex((row) => row.name === name);
		if (index >= 0) list?.reveal(index);
	}

	/** Keeps the search in the history entry, so that Back returns to its results. */
	function rememberSearch(): void {
		const search = { prefix: folder.prefix, text: folder.filter, inSubfolders: folder.searchesSubfolders, pages: folder.search.pages };
		if (folder.isFiltered || page.state.search) replaceState(location.href, { ...page.state, search });
	}

	beforeNavigate(({ type }) => {
		if (type === 'link' || type === 'goto') rememberSearch();
	});

	function onopen(event: MouseEvent, row: Row): void {
		if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
		rememberSearch();
		if (row.kind === 'file' && isMedia(kindOf(row.name, row.file.content_type))) {
			event.preventDefault();
			view(row.file);
		}
	}

	const remembered = $derived(page.state.search?.prefix === folder.prefix ? page.state.search : undefined);
	const rememberedText = $derived(remembered?.text ?? '');
	$effect(() => {
		const text = rememberedText;
		untrack(() => {
			if (folder.filter === text) return;
			folder.filter = text;
			folder.searchesSubfolders = remembered?.inSubfolders ?? true;
			folder.search.pages = remembered?.pages ?? 1;
		});
	});
</script>

{#if folder.search.error}
	<p class="notice tone-warn" role="alert"><Icon name="warn" />Only this folder was searched: {folder.search.error}</p>
{/if}
{#if folder.rows.length > 0}
	{#if folder.layout === 'grid'}<FileGrid bind:this={list} {selection} {href} {onopen} {onmove} {control} />
	{:else}<FileTable bind:this={list} {selection} {href} {onopen} {onmove} {onresolve} {control} />{/if}
{:else if folder.error}
	<div class="empty">
		<Icon name="warn" size={30} /><strong>This folder cannot be read now</strong>
		<p>{folder.error}</p>
		<button class="button" onclick={() => void folder.load()}>Try again</button>
	</div>
{:else if folder.loading || folder.search.running}
	<div class="empty"><p>{folder.isFiltered ? 'Searching…' : 'Loading…'}</p></div>
{:else}
	<div class="empty" data-testid="empty">
		{#if folder.systemFileCount > 0}<Icon name="eye" size={34} /><strong>{folder.isFiltered ? 'Only system files were found' : 'This folder has only system files'}</strong>
		{:else if folder.isFiltered}<Icon name="search" size={34} /><strong class="break">No name contains “{folder.filter.trim()}”</strong>
		{:else}{@render empty()}{/if}
	</div>
{/if}
<SystemFilesSwitch count={folder.systemFileCount} />
{#if folder.search.found?.next}
	<p class="more"><button class="button" disabled={folder.search.running} onclick={() => void folder.search.readMore()}>Show more results</button></p>
{/if}

<SelectionControls {selection} {rowItems} {selectionItems} />
<ListViewer {files} loading={folder.loading || folder.search.running} actions={viewerActions} {reveal} />

<style>
	.notice {
		border-radius: 0;
	}
	.more {
		padding: 12px;
		text-align: center;
	}
</style>
