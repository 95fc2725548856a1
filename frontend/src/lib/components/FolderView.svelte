<!-- A folder: its rows, and everything that can be done to them. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { api, ApiError, type FileEntry } from '$lib/api';
	import { unlisted } from '$lib/format/grants';
	import { base, crumbs, folderHref, isFolder, shortName, visible } from '$lib/format/names';
	import { copyText } from '$lib/state/clipboard';
	import { download } from '$lib/state/download';
	import { dropInto } from '$lib/state/drag';
	import { Folder } from '$lib/state/folder.svelte';
	import { live } from '$lib/state/live.svelte';
	import { into, place, type How, type Step } from '$lib/state/placing';
	import { remove as removeAll } from '$lib/state/removal';
	import { quotas } from '$lib/state/quotas.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { undo } from '$lib/state/undo';
	import { uploads } from '$lib/state/uploads.svelte';
	import ClearDialog from './ClearDialog.svelte';
	import Conflicts from './Conflicts.svelte';
	import Dialog from './Dialog.svelte';
	import FileTable from './FileTable.svelte';
	import FolderTools from './FolderTools.svelte';
	import Icon from './Icon.svelte';
	import type { MenuItem } from './Menu.svelte';
	import MoveDialog from './MoveDialog.svelte';
	import NameDialog from './NameDialog.svelte';
	import Preview from './Preview.svelte';
	import QuotaDialog from './QuotaDialog.svelte';
	import QuotaMeter from './QuotaMeter.svelte';
	import ReplaceDialog from './ReplaceDialog.svelte';
	import ShareDialog from './ShareDialog.svelte';
	import TrashDialog from './TrashDialog.svelte';
	import UploadZone from './UploadZone.svelte';

	const { prefix }: { prefix: string } = $props();
	// The page makes a new view for each prefix.
	// svelte-ignore state_referenced_locally
	const folder = new Folder(prefix);

	$effect(() => {
		folder.unlisted = unlisted(session.me?.grants ?? [], prefix);
	});

	const REFRESH_MS = 5_000;

	let selected = $state.raw(new Set<string>());
	/** A file or folder that gets another name, or a copy. */
	let naming = $state.raw<{ name: string; how: How } | null>(null);
	let making = $state(false);
	/** What is to move somewhere else. */
	let moving = $state.raw<string[] | null>(null);
	/** What could not be done, for something of the name is there. */
	let taken = $state.raw<{ how: How; steps: Step[] } | null>(null);
	let showing = $state.raw<FileEntry | null>(null);
	let resolving = $state<string | null>(null);
	/** Folders, and the files picked with them, which are to be deleted once that is confirmed. */
	let clearing = $state.raw<{ folders: string[]; files: FileEntry[] } | null>(null);
	let bin = $state(false);
	/** A file or folder that others are to see. */
	let sharing = $state<string | null>(null);
	/** A folder that is to hold so much and no more. */
	let limiting = $state<string | null>(null);

	const chosen = $derived(folder.files.filter((f) => selected.has(f.name)));
	const moveInto = (names: string[], to: string) => {
		const steps = into(names, to);
		if (steps.length > 0) void put('move', steps);
	};

	onMount(() => {
		void folder.load();
		void quotas.load();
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
			uploads.whenStored((receipt) => {
				if (receipt.name.startsWith(prefix)) later();
			}),
			live.whenEvent((event) => {
				if ((event.type === 'written' || event.type === 'conflict') && event.name.startsWith(prefix)) later();
			})
		];
		// An event may be lost.
		const timer = setInterval(() => {
			if (!document.hidden && folder.idle && live.link !== 'lost') void folder.load();
		}, REFRESH_MS);
		return () => {
			clearInterval(timer);
			clearTimeout(soon);
			for (const stop of stops) stop();
			folder.stop();
		};
	});

	const changed = () => folder.load();

	/** Deletes files at once, and asks before folders: they may hold much. */
	function remove(files: FileEntry[], folders: string[] = []) {
		if (folders.length > 0) {
			clearing = { files, folders };
			return;
		}
		selected = new Set();
		void removeAll(files, null, changed);
	}

	async function put(how: How, steps: Step[], over = false) {
		[naming, moving, taken, selected] = [null, null, null, new Set()];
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

	const fileHref = (name: string) => `/file/${api.encodeName(name)}`;

	const actions = (file: FileEntry): MenuItem[] => [
		{ label: 'Details', icon: 'info', href: fileHref(file.name) },
		{ label: 'Preview', icon: 'eye', run: () => (showing = file) },
		{ label: 'Download', icon: 'download', run: () => void download(file.name) },
		{ label: 'Share…', icon: 'share', may: session.may('admin', file.name), run: () => (sharing = file.name) },
		{
			label: 'Copy link',
			icon: 'link',
			run: () => void copyText(session.publicOrigin + api.filePath(file.name)).then((ok) => ok && toasts.show('Link copied'))
		},
		{ label: 'Copy CID', icon: 'copy', run: () => void copyText(file.cid).then((ok) => ok && toasts.show('CID copied')) },
		{ label: 'Rename…', icon: 'rename', may: session.may('write', file.name), run: () => (naming = { name: file.name, how: 'move' }) },
		{ label: 'Move to…', icon: 'folder', may: session.may('write', file.name), run: () => (moving = [file.name]) },
		{ label: 'Copy…', icon: 'files', may: session.writes, run: () => (naming = { name: file.name, how: 'copy' }) },
		{ label: 'Delete', icon: 'trash', danger: true, may: session.may('write', file.name), run: () => remove([file]) }
	];

	const folderActions = (at: string): MenuItem[] => [
		{ label: 'Open', icon: 'folder', href: folderHref(at) },
		{ label: 'Share…', icon: 'share', may: session.may('admin', at), run: () => (sharing = at) },
		{ label: 'Set quota…', icon: 'info', may: session.may('admin', at), run: () => (limiting = at) },
		{ label: 'Rename…', icon: 'rename', may: session.may('write', at), run: () => (naming = { name: at, how: 'move' }) },
		{ label: 'Move to…', icon: 'arrow', may: session.may('write', at), run: () => (moving = [at]) },
		{ label: 'Copy…', icon: 'files', may: session.writes, run: () => (naming = { name: at, how: 'copy' }) },
		{ label: 'Delete…', icon: 'trash', danger: true, may: session.may('write', at), run: () => remove([], [at]) }
	];
</script>

<svelte:head><title>{prefix === '' ? 'Files' : shortName(prefix)} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div class="where">
			{#if prefix === ''}
				<h1>Files</h1>
			{:else}
				{@const path = crumbs(prefix)}
				<nav aria-label="Folders">
					<ol class="row wrap crumbs">
						<li><a href="/files/" {@attach dropInto('', moveInto)}>Files</a></li>
						{#each path.slice(0, -1) as crumb (crumb.prefix)}<li><a {@attach dropInto(crumb.prefix, moveInto)} href={folderHref(crumb.prefix)}>{visible(crumb.label)}</a></li>{/each}
					</ol>
				</nav>
				<h1 class="cut">{visible(path.at(-1)?.label ?? '')}</h1>
			{/if}
		</div>
		{#if session.may('add', prefix)}<UploadZone {prefix} />{/if}
	</header>

	<section class="card">
		<FolderTools
			{folder}
			selected={selected.size}
			onclear={() => (selected = new Set())}
			ondelete={() => remove(chosen, [...selected].filter(isFolder))}
			onmove={() => (moving = [...selected])}
			onmake={() => (making = true)}
			onbin={() => (bin = true)}
			onshare={() => (sharing = prefix)}
		/>
		{#each quotas.above(prefix) as quota (quota.folder)}<QuotaMeter {quota} />{/each}

		{#if folder.error && folder.rows.length === 0}
			<div class="empty">
				<Icon name="warn" size={30} /><strong>This folder cannot be read now</strong>
				<p>{folder.error}</p>
				<button class="button" onclick={() => void folder.load()}>Try again</button>
			</div>
		{:else if folder.rows.length === 0 && !folder.loading}
			<div class="empty" data-testid="empty">
				<Icon name={folder.filter ? 'search' : 'upload'} size={34} />
				{#if folder.filter}
					<strong>No name here contains “{folder.filter}”</strong>
				{:else}
					<strong>{!session.may('read', prefix) && session.may('add', prefix) ? 'You can upload files here, but not list them' : prefix === '' ? 'No files yet' : 'Nothing in this folder'}</strong>
					{#if session.may('add', prefix)}<p>Drop files or whole folders anywhere on this page, or press <kbd>U</kbd>.</p>{/if}
				{/if}
			</div>
		{:else}
			<FileTable
				{folder}
				{selected}
				onselect={(names) => (selected = names)}
				onresolve={(name) => (resolving = name)}
				onmove={moveInto}
				{actions}
				{folderActions}
			/>
		{/if}
	</section>
</div>

{#if naming}
	{@const { name, how } = naming}
	{@const slash = isFolder(name) ? '/' : ''}
	<NameDialog
		title={how === 'move' ? 'Rename' : 'Copy'}
		name={name.replace(/\/$/, '')}
		verb={how === 'move' ? 'Rename' : 'Copy'}
		onname={(to) => put(how, [{ from: name, to: to + slash }])}
		onclose={() => (naming = null)}
	/>
{/if}

{#if making}<NameDialog title="New folder" name="" within={prefix} verb="Make" onname={make} onclose={() => (making = false)} />{/if}

{#if moving}<MoveDialog names={moving} onmove={(to) => moveInto(moving ?? [], to)} onclose={() => (moving = null)} />{/if}

{#if taken}
	{@const { how, steps } = taken}
	<ReplaceDialog names={steps.map((step) => step.to)} onreplace={() => void put(how, steps, true)} onclose={() => (taken = null)} />
{/if}

{#if showing}
	{@const file = showing}
	<Dialog title={visible(base(file.name))} wide onclose={() => (showing = null)}>
		<Preview name={file.name} size={file.size} contentType={file.content_type} />
		{#snippet actions()}
			<button class="button" onclick={() => void goto(fileHref(file.name))}>Details</button>
			<button class="button primary" onclick={() => void download(file.name)}><Icon name="download" />Download</button>
		{/snippet}
	</Dialog>
{/if}

{#if resolving !== null}
	<Dialog title="Concurrent versions of {visible(base(resolving))}" wide onclose={() => (resolving = null)}>
		<Conflicts
			name={resolving}
			onresolved={() => {
				resolving = null;
				void folder.load();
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
			selected = new Set();
			void removeAll(files, below, changed);
		}}
		onclose={() => (clearing = null)}
	/>
{/if}

{#if sharing !== null}<ShareDialog name={sharing} onclose={() => (sharing = null)} />{/if}

{#if limiting !== null}<QuotaDialog folder={limiting} onclose={() => (limiting = null)} />{/if}

{#if bin}<TrashDialog onrestore={(item) => undo([item]).then(changed)} onclose={() => (bin = false)} />{/if}

<style>
	.where {
		min-width: 0;
	}
	.crumbs {
		gap: 0 6px;
		color: var(--muted);
	}
	.crumbs :global(.drop-here) {
		outline: 2px solid var(--accent);
		outline-offset: 2px;
	}
	.crumbs li + li::before {
		content: '/';
		margin-right: 6px;
		color: var(--muted);
	}
</style>
