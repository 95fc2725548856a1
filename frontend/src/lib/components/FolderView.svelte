<!-- A folder's page. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { unlisted } from '$lib/format/grants';
	import { historyHref, trashHref } from '$lib/format/history';
	import { fileHref, folder as parentOf, folderHref, isFolder, shortName, visible } from '$lib/format/names';
	import { downloadArchive } from '$lib/state/download';
	import { Folder, type Row } from '$lib/state/folder.svelte';
	import { following } from '$lib/state/following';
	import { quotas } from '$lib/state/quotas.svelte';
	import { RECENT_HREF } from '$lib/state/screens';
	import { Selection } from '$lib/state/selection.svelte';
	import { session } from '$lib/state/session.svelte';
	import { sharing } from '$lib/state/sharing.svelte';
	import { watchFolder } from '$lib/state/watch';
	import Crumbs from './Crumbs.svelte';
	import FileActions from './FileActions.svelte';
	import FolderContents from './FolderContents.svelte';
	import FolderTools from './FolderTools.svelte';
	import Icon from './Icon.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';
	import NewEntryDialog from './NewEntryDialog.svelte';
	import QuotaMeter from './QuotaMeter.svelte';
	import MassDeletions from './history/MassDeletions.svelte';
	import ReadOnlyNotice from './ReadOnlyNotice.svelte';
	import SharingBadges from './SharingBadges.svelte';
	import UploadZone from './UploadZone.svelte';

	const { prefix }: { prefix: string } = $props();
	// The page makes a new view for each prefix.
	// svelte-ignore state_referenced_locally
	const folder = new Folder(prefix);
	const selection = new Selection(folder);

	$effect(() => {
		folder.unlisted = unlisted(session.me?.grants ?? [], prefix);
	});

	const isHome = $derived(prefix === session.user?.home);
	$effect(() => {
		folder.searchesEverywhere = isHome && session.isMember;
	});

	let actions: FileActions | undefined = $state();
	let making = $state<'folder' | 'text file' | null>(null);

	const writable = $derived(session.may('write', prefix));

	onMount(() => {
		session.refresh();
		return watchFolder(folder);
	});

	$effect(() => sharing.follow(prefix));

	function changed(): Promise<void> {
		session.refresh();
		// Before the user can reuse a folder's old name.
		void following.check();
		void quotas.load();
		sharing.load();
		return folder.refresh();
	}

	function closeNewEntry(): void {
		making = null;
		void folder.load();
	}

	const rowItems = (row: Row): MenuItem[] => (row.kind === 'folder' ? actions?.folderItems(row.name) : actions?.fileItems(row.file)) ?? [];
	const selectionItems = $derived(actions?.selectionItems(selection));

	/** Buttons in the header of a wide screen. A phone has these and `toolItems` in one menu. */
	const headerItems: MenuItem[] = $derived([
		{ label: 'Download all', icon: 'download', may: prefix !== '' && !folder.isEmpty, run: () => void downloadArchive(prefix) },
		...(actions && prefix !== '' ? [actions.shareItem([prefix])] : [])
	]);
	const newItems: MenuItem[] = $derived([
		{ label: 'New folder', icon: 'newFolder', may: writable, run: () => (making = 'folder') },
		{ label: 'New text file', icon: 'text', may: writable && session.may('read', prefix), run: () => (making = 'text file') }
	]);
	const toolItems: MenuItem[] = $derived([
		...(actions ? [actions.accessItem(prefix)] : []),
		{ label: 'Recent', icon: 'wait', may: session.seesHistory && !session.user && !session.operates && prefix === session.home, href: RECENT_HREF },
		{ label: 'History', icon: 'history', may: session.seesHistory, href: historyHref(prefix) },
		{ label: 'Trash', icon: 'trash', may: session.seesHistory, href: trashHref(prefix) }
	]);
</script>

{#snippet buttons(items: MenuItem[], look: string, size = 16)}
	{#each items.filter(({ may }) => may) as { label, icon, href, run, danger } (label)}
		{#if href}<a class="button {look}" {href}><Icon name={icon} {size} />{label}</a>
		{:else}<button class="button {look}" class:danger onclick={run}><Icon name={icon} {size} /><span>{label}</span></button>{/if}
	{/each}
{/snippet}

{#snippet phoneMenu(items: MenuItem[], label: string, small: boolean)}
	{#if items.some(({ may }) => may)}<span class="narrow-only"><Menu {label} {small} items={() => items} /></span>{/if}
{/snippet}

<svelte:head><title>{prefix === '' ? 'Files' : shortName(prefix)} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div class="where">
			{#if prefix !== ''}<Crumbs prefix={parentOf(prefix)} onmove={actions?.moveInto} />{/if}
			<div class="row"><h1 class="cut" translate={prefix === '' ? undefined : 'no'}>{prefix === '' ? 'Files' : shortName(prefix)}</h1><SharingBadges name={prefix} /></div>
		</div>
		<div class="row wrap actions">
			{@render buttons(headerItems, 'bare wide-only', 18)}
			{#if session.may('add', prefix)}<UploadZone {prefix} {newItems} />{/if}
			{@render phoneMenu([...headerItems.slice().reverse(), ...toolItems], 'More actions for this folder', false)}
		</div>
	</header>

	{#if session.may('add', prefix)}<ReadOnlyNotice />{/if}
	<!-- A member has no overview. -->
	{#if session.isMember && prefix === session.startFolder}<MassDeletions />{/if}

	<section class="card">
		<FolderTools {selection}>
			{@render buttons(toolItems, 'bare wide-only')}
			{#snippet selectionActions()}
				{#if selectionItems}
					{@const { share, copy, move, remove } = selectionItems}
					{@render buttons([share], 'small compact')}
					{@render buttons([copy, move], 'small wide-only')}
					{@render buttons([remove], 'small compact')}
					{@render phoneMenu([copy, move], 'More actions for the selection', true)}
				{/if}
			{/snippet}
		</FolderTools>
		{#each quotas.above(prefix) as quota (quota.folder)}<QuotaMeter {quota} />{/each}

		<FolderContents
			{selection}
			href={(name) => (isFolder(name) ? folderHref(name) : fileHref(name))}
			{rowItems}
			selectionItems={selectionItems && Object.values(selectionItems)}
			viewerActions={actions?.viewerItems}
			onmove={actions?.moveInto}
			onresolve={actions?.resolve}
		>
			{#snippet control(row)}
				<Menu label="Actions for {row.kind === 'folder' ? 'the folder ' : ''}{visible(row.label)}" items={() => rowItems(row)} />
			{/snippet}
			{#snippet empty()}
				<Icon name="upload" size={34} />
				{#if session.may('read', prefix)}<strong>{prefix === '' ? 'No files yet' : 'Nothing in this folder'}</strong>
				{:else if session.may('add', prefix)}<strong>You can upload files here, but not list them</strong>
				{:else}<strong>This folder is not shared with you</strong>{/if}
				{#if session.may('add', prefix)}
					<p class="wide-only">Drop files or whole folders anywhere on this page, or press <kbd>U</kbd>.</p>
					<p class="narrow-only">Choose Upload to add photos and other files.</p>
				{/if}
			{/snippet}
		</FolderContents>
	</section>
</div>

<FileActions bind:this={actions} onstart={() => selection.clear()} onchange={changed} />

{#if making}<NewEntryDialog kind={making} {prefix} onclose={closeNewEntry} />{/if}

<style>
	.where {
		min-width: 0;
	}
	.actions {
		gap: 8px;
	}
	@media (max-width: 760px) {
		.where {
			flex: 1 1 0;
		}
		.actions {
			gap: 4px;
		}
	}
</style>
