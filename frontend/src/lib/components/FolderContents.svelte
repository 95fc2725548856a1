<!-- The contents of a folder as a list or a grid, with the viewer. Owners and holders of a link see the same. -->
<script lang="ts">
	import { untrack, type Snippet } from 'svelte';
	import { pushState, replaceState } from '$app/navigation';
	import { page } from '$app/state';
	import type { FileEntry } from '$lib/api';
	import { isMedia, isVisual, kindOf } from '$lib/format/kind';
	import type { Row } from '$lib/state/folder.svelte';
	import type { Selection } from '$lib/state/selection.svelte';
	import FileGrid from './FileGrid.svelte';
	import FileTable from './FileTable.svelte';
	import Icon from './Icon.svelte';
	import type { MenuItem } from './Menu.svelte';
	import Viewer from './Viewer.svelte';

	interface Props {
		selection: Selection;
		/** The page of a file or folder. */
		href: (name: string) => string;
		/** The button at the end of a row. */
		control: Snippet<[row: Row]>;
		/** Explains an empty folder. */
		empty: Snippet;
		viewerActions?: (file: FileEntry) => MenuItem[];
		onmove?: (names: string[], to: string) => void;
		onresolve?: (name: string) => void;
	}
	const { selection, href, control, empty, viewerActions, onmove, onresolve }: Props = $props();
	const folder = $derived(selection.folder);

	/** The viewer goes through pictures and videos together, and through any other kind by itself. */
	function groupOf(file: FileEntry): string {
		const kind = kindOf(file.name, file.content_type);
		return isVisual(kind) ? 'visual' : kind;
	}

	const search = $derived(page.state.search ?? '');
	// The viewer has a history entry, so that a phone's back button closes it.
	const viewing = $derived(page.state.viewing);
	const group = $derived(viewing?.group);
	const viewed = $derived(group ? folder.rows.flatMap((row) => (row.kind === 'file' && groupOf(row.file) === group ? [row.file] : [])) : []);

	export function view(file: FileEntry): void {
		pushState(location.href, { ...page.state, viewing: { name: file.name, group: groupOf(file) } });
	}

	function onshow(name: string): void {
		if (group) replaceState(location.href, { ...page.state, viewing: { name, group } });
	}

	function onopen(event: MouseEvent, row: Row): void {
		if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
		// Going back returns to the search results.
		if (folder.filter !== search) replaceState(location.href, { search: folder.filter });
		if (row.kind === 'file' && isMedia(kindOf(row.name, row.file.content_type))) {
			event.preventDefault();
			view(row.file);
		}
	}

	$effect(() => {
		const text = search;
		untrack(() => {
			if (folder.filter !== text) folder.filter = text;
		});
	});

	// The last file in the viewer was deleted.
	$effect(() => {
		if (viewing && viewed.length === 0 && !folder.loading && !folder.search.running) replaceState(location.href, { search });
	});
</script>

{#if folder.search.error}
	<p class="notice tone-warn" role="alert"><Icon name="warn" />Only this folder was searched: {folder.search.error}</p>
{/if}
{#if folder.rows.length > 0}
	{#if folder.layout === 'grid'}<FileGrid {selection} {href} {onopen} {onmove} {control} />
	{:else}<FileTable {selection} {href} {onopen} {onmove} {onresolve} {control} />{/if}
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
		{#if folder.isFiltered}<Icon name="search" size={34} /><strong class="break">No name contains “{folder.filter.trim()}”</strong>
		{:else}{@render empty()}{/if}
	</div>
{/if}
{#if folder.search.found?.next}
	<p class="more"><button class="button" disabled={folder.search.running} onclick={() => void folder.search.readMore()}>Show more results</button></p>
{/if}

{#if viewing && viewed.length > 0}<Viewer files={viewed} first={viewing.name} actions={viewerActions} {onshow} onclose={() => history.back()} />{/if}

<style>
	.notice {
		border-radius: 0;
	}
	.more {
		padding: 12px;
		text-align: center;
	}
</style>
