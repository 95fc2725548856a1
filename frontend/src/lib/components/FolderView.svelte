<!-- A folder: its rows, and everything that can be done to them. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, ApiError, type FileEntry } from '$lib/api';
	import { rightsByName, unlisted } from '$lib/format/grants';
	import { historyHref, trashHref } from '$lib/format/history';
	import { base, commonFolder, fileHref, folder as parentOf, folderHref, isFolder, shortName, visible } from '$lib/format/names';
	import { copyText } from '$lib/state/clipboard';
	import { download, downloadArchive } from '$lib/state/download';
	import { Folder } from '$lib/state/folder.svelte';
	import { live } from '$lib/state/live.svelte';
	import { into, place, type How, type Step } from '$lib/state/placing';
	import { remove as removeAll } from '$lib/state/removal';
	import { quotas } from '$lib/state/quotas.svelte';
	import { Selection } from '$lib/state/selection.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { whenReceived } from '$lib/state/receiving';
	import ClearDialog from './ClearDialog.svelte';
	import Conflicts from './Conflicts.svelte';
	import Crumbs from './Crumbs.svelte';
	import Dialog from './Dialog.svelte';
	import FolderContents from './FolderContents.svelte';
	import FolderTools from './FolderTools.svelte';
	import Icon from './Icon.svelte';
	import { view } from './ListViewer.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';
	import MoveDialog from './MoveDialog.svelte';
	import NameDialog from './NameDialog.svelte';
	import AccessDialog from './people/AccessDialog.svelte';
	import QuotaDialog from './QuotaDialog.svelte';
	import QuotaMeter from './QuotaMeter.svelte';
	import ReadOnlyNotice from './ReadOnlyNotice.svelte';
	import ReplaceDialog from './ReplaceDialog.svelte';
	import ShareDialog from './ShareDialog.svelte';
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

	const REFRESH_MS = 5_000;

	/** A file or folder that gets another name, or a copy. */
	let naming = $state.raw<{ name: string; how: How } | null>(null);
	let making = $state(false);
	/** What is to be moved or copied to another folder. */
	let moving = $state.raw<{ how: How; names: string[] } | null>(null);
	/** What could not be done, for something of the name is there. */
	let taken = $state.raw<{ how: How; steps: Step[] } | null>(null);
	let resolving = $state<string | null>(null);
	/** Folders, and the files picked with them, which are to be deleted once that is confirmed. */
	let clearing = $state.raw<{ folders: string[]; files: FileEntry[] } | null>(null);
	/** What is to get a link. */
	let sharing = $state.raw<string[] | null>(null);
	/** The folder whose members are shown. */
	let showingAccess = $state<string | null>(null);
	/** A folder that is to hold so much and no more. */
	let limiting = $state<string | null>(null);

	const chosen = $derived(selection.rows.flatMap((row) => (row.kind === 'file' ? [row.file] : [])));
	const isSelectionWritable = $derived(selection.names.every((name) => session.may('write', name)));
	const writable = $derived(session.may('write', prefix));
	/** A user's home folder links to the user's other folders. */
	const sharedFolders = $derived(isHome ? rightsByName(session.user?.grants ?? []).map(([on]) => on).filter((on) => on !== '/' && isFolder(on) && !on.startsWith(prefix)) : []);
	const moveInto = (names: string[], to: string) => {
		const steps = into(names, to);
		if (steps.length > 0) void put('move', steps);
	};

	onMount(() => {
		void folder.load();
		void quotas.load();
		session.refresh();
		let soon: ReturnType<typeof setTimeout> | undefined;
		// While thousands are written the page is read anew now and then, and not for each.
		let [took, again] = [0, false];
		const read = async () => {
			again = false;
			const began = Date.now();
			await folder.load();
			if (quotas.above(prefix).length > 0) void quotas.load();
			took = Date.now() - began;
			soon = undefined;
			if (again) later();
		};
		const later = () => {
			again = true;
			soon ??= setTimeout(() => void read(), 150 + 5 * took);
		};
		const stops = [
			whenReceived((name) => {
				if (name.startsWith(prefix)) later();
			}),
			live.whenEvent((event) => {
				if ((event.type === 'written' || event.type === 'conflict') && event.name.startsWith(prefix)) later();
			})
		];
		// An event may be lost.
		const timer = setInterval(() => {
			if (document.hidden || live.link === 'lost') return;
			if (folder.idle) void folder.load();
			// The node counts the trash a while after a delete.
			if (quotas.above(prefix).length > 0) void quotas.load();
		}, REFRESH_MS);
		return () => {
			clearInterval(timer);
			clearTimeout(soon);
			for (const stop of stops) stop();
			folder.stop();
		};
	});

	function changed(): Promise<void> {
		session.refresh();
		void quotas.load();
		return folder.refresh();
	}

	/** Deletes files at once, and asks before folders: they may hold much. */
	function remove(files: FileEntry[], folders: string[] = []) {
		if (folders.length > 0) {
			clearing = { files, folders };
			return;
		}
		selection.clear();
		void removeAll(files, null, changed);
	}

	async function put(how: How, steps: Step[], over = false) {
		[naming, moving, taken] = [null, null, null];
		selection.clear();
		const left = (await place(how, steps, changed, over)).taken;
		if (left.length > 0) taken = { how, steps: left };
	}

	async function make(name: string) {
		try {
			await api.folders.make(`${name}/`);
		} catch (error) {
			if (error instanceof ApiError && error.status === 412) throw new Error('A folder with this name already exists.', { cause: error });
			throw error;
		}
		making = false;
		await folder.load();
	}

	const actions = (file: FileEntry): MenuItem[] => [
		{ label: session.seesHistory ? 'Details and versions' : 'Details', icon: 'info', href: fileHref(file.name) },
		{ label: 'Preview', icon: 'eye', run: () => view(file) },
		{ label: 'Download', icon: 'download', run: () => void download(file.name) },
		{ label: 'Share…', icon: 'share', may: session.may('share', file.name), run: () => (sharing = [file.name]) },
		{
			// Where a token is needed, this URL is of no use to a friend.
			label: api.isOpen() ? 'Copy link' : 'Copy API URL',
			icon: 'link',
			may: !session.isMember,
			run: () => void copyText(session.publicOrigin + api.filePath(file.name)).then((ok) => ok && toasts.show('Link copied'))
		},
		{ label: 'Copy CID', icon: 'copy', may: !session.isMember, run: () => void copyText(file.cid).then((ok) => ok && toasts.show('CID copied')) },
		{ label: 'Rename…', icon: 'rename', may: session.may('write', file.name), run: () => (naming = { name: file.name, how: 'move' }) },
		{ label: 'Move to…', icon: 'folder', may: session.may('write', file.name), run: () => (moving = { how: 'move', names: [file.name] }) },
		{ label: 'Copy…', icon: 'files', may: session.writes, run: () => (naming = { name: file.name, how: 'copy' }) },
		{ label: 'Delete', icon: 'trash', danger: true, may: session.may('write', file.name), run: () => remove([file]) }
	];

	const viewerActions = (file: FileEntry): MenuItem[] => actions(file).filter(({ label }) => label !== 'Preview' && label !== 'Download');

	const accessAction = (at: string): MenuItem => ({
		label: 'Who has access…',
		icon: 'person',
		may: at !== '' && session.signedIn && (session.isMember || session.operates) && session.may('read', at),
		run: () => (showingAccess = at)
	});

	const folderActions = (at: string): MenuItem[] => [
		{ label: 'Open', icon: 'folder', href: folderHref(at) },
		{ label: 'Download', icon: 'download', may: session.may('read', at), run: () => void downloadArchive(at) },
		{ label: 'Share…', icon: 'share', may: session.may('share', at), run: () => (sharing = [at]) },
		accessAction(at),
		{ label: 'Set quota…', icon: 'info', may: session.may('admin', at), run: () => (limiting = at) },
		{ label: 'Rename…', icon: 'rename', may: session.may('write', at), run: () => (naming = { name: at, how: 'move' }) },
		{ label: 'Move to…', icon: 'arrow', may: session.may('write', at), run: () => (moving = { how: 'move', names: [at] }) },
		{ label: 'Copy…', icon: 'files', may: session.writes, run: () => (naming = { name: at, how: 'copy' }) },
		{ label: 'Delete…', icon: 'trash', danger: true, may: session.may('write', at), run: () => remove([], [at]) }
	];

	const access = $derived(accessAction(prefix));

	/** Buttons on a wide screen, and a menu on a phone. */
	const pageActions = $derived.by(() => {
		const all: MenuItem[] = [
			{ label: 'History', icon: 'history', may: session.seesHistory, href: historyHref(prefix) },
			{ label: 'Download all', icon: 'download', may: prefix !== '' && !folder.isEmpty, run: () => void downloadArchive(prefix) },
			{ label: 'Share…', icon: 'share', may: prefix !== '' && session.may('share', prefix), run: () => (sharing = [prefix]) },
			{ label: 'New folder', icon: 'newFolder', may: writable, run: () => (making = true) }
		];
		return all.filter(({ may }) => may);
	});

	/** The same for the selection. */
	const placeActions = $derived.by(() => {
		const all: MenuItem[] = [
			{ label: 'Copy to…', icon: 'copy', may: session.writes, run: () => (moving = { how: 'copy', names: selection.names }) },
			{ label: 'Move to…', icon: 'folder', may: isSelectionWritable, run: () => (moving = { how: 'move', names: selection.names }) }
		];
		return all.filter(({ may }) => may);
	});
</script>

<svelte:head><title>{prefix === '' ? 'Files' : shortName(prefix)} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div class="where">
			{#if prefix !== ''}<Crumbs prefix={parentOf(prefix)} onmove={moveInto} />{/if}
			<h1 class="cut">{prefix === '' ? 'Files' : shortName(prefix)}</h1>
		</div>
		<div class="row wrap actions">
			{#each pageActions as { label, icon, href, run } (label)}
				{#if href}<a class="button wide-only" {href}><Icon name={icon} />{label}</a>
				{:else}<button class="button wide-only" onclick={run}><Icon name={icon} />{label}</button>{/if}
			{/each}
			{#if session.may('add', prefix)}<UploadZone {prefix} />{/if}
			{#if pageActions.length > 0}
				<span class="narrow-only">
					<Menu label="More actions for this folder" small={false} items={() => [...pageActions.slice().reverse(), access, { label: 'Trash', icon: 'trash', may: session.seesHistory, href: trashHref(prefix) }]} />
				</span>
			{/if}
		</div>
	</header>

	{#if session.may('add', prefix)}<ReadOnlyNotice />{/if}

	{#if sharedFolders.length > 0}
		<nav class="row wrap" aria-label="Shared folders">
			<span class="muted">Shared with you</span>
			{#each sharedFolders as name (name)}<a class="row shared" href={folderHref(name)}><Icon name="folder" size={16} /><span class="cut">{shortName(name)}</span></a>{/each}
		</nav>
	{/if}

	<section class="card">
		<FolderTools {selection}>
			{#if access.may}<button class="button bare wide-only" onclick={access.run}><Icon name={access.icon} size={16} />{access.label}</button>{/if}
			{#if session.seesHistory}<a class="button bare wide-only" href={trashHref(prefix)}><Icon name="trash" size={16} />Trash</a>{/if}
			{#snippet selectionActions()}
				{#if session.may('share', selection.names.length === 1 ? (selection.names[0] ?? '') : commonFolder(selection.names))}
					<button class="button small compact" onclick={() => (sharing = selection.names)}><Icon name="share" size={16} /><span>Share selection…</span></button>
				{/if}
				{#each placeActions as { label, icon, run } (label)}<button class="button small wide-only" onclick={run}><Icon name={icon} size={16} />{label}</button>{/each}
				{#if isSelectionWritable}
					<button class="button small compact danger" onclick={() => remove(chosen, selection.names.filter(isFolder))}><Icon name="trash" size={16} /><span>Delete</span></button>
				{/if}
				{#if placeActions.length > 0}<span class="narrow-only"><Menu label="More actions for the selection" items={() => placeActions} /></span>{/if}
			{/snippet}
		</FolderTools>
		{#each quotas.above(prefix) as quota (quota.folder)}<QuotaMeter {quota} />{/each}

		<FolderContents
			{selection}
			href={(name) => (isFolder(name) ? folderHref(name) : fileHref(name))}
			{viewerActions}
			onmove={moveInto}
			onresolve={(name) => (resolving = name)}
		>
			{#snippet control(row)}
				<Menu label="Actions for {row.kind === 'folder' ? 'the folder ' : ''}{visible(row.label)}" items={() => (row.kind === 'folder' ? folderActions(row.name) : actions(row.file))} />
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

{#if naming}
	{@const { name, how } = naming}
	{@const slash = isFolder(name) ? '/' : ''}
	<NameDialog
		title={how === 'move' ? 'Rename' : 'Copy'}
		name={name.replace(/\/$/, '')}
		verb={how === 'move' ? 'Rename' : 'Copy'}
		isFolder={isFolder(name)}
		onname={(to) => put(how, [{ from: name, to: to + slash }])}
		onclose={() => (naming = null)}
	/>
{/if}

{#if making}<NameDialog title="New folder" name="" within={prefix} verb="Make" onname={make} onclose={() => (making = false)} />{/if}

{#if moving}
	{@const { how, names } = moving}
	<MoveDialog {how} {names} onchoose={(to) => void put(how, into(names, to))} onclose={() => (moving = null)} />
{/if}

{#if taken}
	{@const { how, steps } = taken}
	<ReplaceDialog names={steps.map((step) => step.to)} onreplace={() => void put(how, steps, true)} onclose={() => (taken = null)} />
{/if}

{#if resolving !== null}
	<Dialog title="Concurrent versions of {visible(base(resolving))}" wide onclose={() => (resolving = null)}>
		<Conflicts
			name={resolving}
			onresolved={() => {
				resolving = null;
				void changed();
			}}
		/>
	</Dialog>
{/if}

{#if clearing}
	{@const { files, folders } = clearing}
	<ClearDialog
		{files}
		{folders}
		onclear={(below) => {
			selection.clear();
			void removeAll(files, below, changed);
		}}
		onclose={() => (clearing = null)}
	/>
{/if}

{#if sharing !== null}<ShareDialog names={sharing} onclose={() => (sharing = null)} />{/if}

{#if showingAccess !== null}<AccessDialog folder={showingAccess} onclose={() => (showingAccess = null)} />{/if}

{#if limiting !== null}<QuotaDialog folder={limiting} onclose={() => (limiting = null)} />{/if}

<style>
	.where {
		min-width: 0;
	}
	.shared {
		gap: 5px;
		min-height: 28px;
	}
	.actions {
		gap: 8px;
	}
	@media (max-width: 760px) {
		.where {
			flex: 1 1 0;
		}
		.actions {
			gap: 2px;
		}
	}
</style>
