<!-- What can be done with existing files and folders: the items of their menus, and the dialogs that these open. -->
<script lang="ts">
	import { api, type FileEntry } from '$lib/api';
	import { base, fileHref, folderHref, isFolder, outermost, visible } from '$lib/format/names';
	import { copyText } from '$lib/state/clipboard';
	import { download, downloadArchive } from '$lib/state/download';
	import { into, place, type How, type Step } from '$lib/state/placing';
	import { remove as removeAll } from '$lib/state/removal';
	import type { Selection } from '$lib/state/selection.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import ClearDialog from './ClearDialog.svelte';
	import Conflicts from './Conflicts.svelte';
	import Dialog from './Dialog.svelte';
	import { view } from './ListViewer.svelte';
	import type { MenuItem } from './Menu.svelte';
	import MoveDialog from './MoveDialog.svelte';
	import NameDialog, { type FailedAttempt } from './NameDialog.svelte';
	import AccessDialog from './people/AccessDialog.svelte';
	import QuotaDialog from './QuotaDialog.svelte';
	import ShareDialog from './ShareDialog.svelte';

	interface Props {
		/** Called when a move, a copy or a delete starts. */
		onstart?: () => void;
		/** Reloads the list. */
		onchange: () => Promise<void>;
	}
	const { onstart, onchange }: Props = $props();

	/** A file or folder that gets another name, or a copy. */
	let naming = $state.raw<{ name: string; how: How; attempt?: FailedAttempt } | null>(null);
	/** What is to be moved or copied to another folder. */
	let moving = $state.raw<{ how: How; names: string[] } | null>(null);
	let resolving = $state<string | null>(null);
	/** Folders, and the files picked with them, which are to be deleted once that is confirmed. */
	let clearing = $state.raw<{ folders: string[]; files: FileEntry[] } | null>(null);
	/** What is to get a link. */
	let sharing = $state.raw<string[] | null>(null);
	/** The folder whose members are shown. */
	let showingAccess = $state<string | null>(null);
	/** The folder whose quota is being set. */
	let limiting = $state<string | null>(null);

	export function moveInto(names: string[], to: string): void {
		const steps = into(names, to);
		if (steps.length > 0) void put('move', steps);
	}

	export function resolve(name: string): void {
		resolving = name;
	}

	/** It asks before it deletes folders, which may hold much. */
	function remove(files: FileEntry[], folders: string[] = []) {
		if (folders.length > 0) clearing = { files, folders };
		else void removeAll(files, null, onchange, onstart);
	}

	async function put(how: How, steps: Step[]) {
		[naming, moving] = [null, null];
		return (await place(how, steps, onchange, onstart)).failed;
	}

	/** The dialog closes while the work runs, and comes back with the typed name if it fails. */
	async function putAs(how: How, name: string, to: string) {
		const [failure] = await put(how, [{ from: name, to: isFolder(name) ? `${to}/` : to }]);
		if (failure) naming ??= { name, how, attempt: { name: to, error: failure.error } };
	}

	export const shareItem = (names: string[], label = 'Share…'): MenuItem => ({
		label,
		icon: 'share',
		may: names.every((name) => session.offersShare(name)),
		run: () => (sharing = names)
	});

	export const fileItems = (file: FileEntry): MenuItem[] => [
		{ label: session.seesHistory ? 'Details and versions' : 'Details', icon: 'info', href: fileHref(file.name) },
		{ label: 'Preview', icon: 'eye', run: () => view(file) },
		{ label: 'Download', icon: 'download', run: () => void download(file.name) },
		shareItem([file.name]),
		{
			// Where a token is needed, this URL is of no use to a friend.
			label: api.isOpen() ? 'Copy link' : 'Copy API URL',
			icon: 'link',
			may: !session.user,
			run: () => void copyText(session.publicOrigin + api.filePath(file.name)).then((ok) => ok && toasts.show('Link copied'))
		},
		{ label: 'Copy CID', icon: 'copy', may: !session.user, run: () => void copyText(file.cid).then((ok) => ok && toasts.show('CID copied')) },
		{ label: 'Rename…', icon: 'rename', shortcut: 'F2', may: session.may('write', file.name), run: () => (naming = { name: file.name, how: 'move' }) },
		{ label: 'Move to…', icon: 'folder', may: session.may('write', file.name), run: () => (moving = { how: 'move', names: [file.name] }) },
		{ label: 'Copy…', icon: 'files', may: session.writes, run: () => (naming = { name: file.name, how: 'copy' }) },
		{ label: 'Delete', icon: 'trash', shortcut: 'Delete', danger: true, may: session.may('write', file.name), run: () => remove([file]) }
	];

	export const viewerItems = (file: FileEntry): MenuItem[] => fileItems(file).filter(({ label }) => label !== 'Preview' && label !== 'Download');

	export const accessItem = (at: string): MenuItem => ({
		label: 'Who has access…',
		icon: 'person',
		may: at !== '' && session.signedIn && (session.isMember || session.operates) && session.may('read', at),
		run: () => (showingAccess = at)
	});

	export const folderItems = (at: string): MenuItem[] => [
		{ label: 'Open', icon: 'folder', href: folderHref(at) },
		{ label: 'Download', icon: 'download', may: session.may('read', at), run: () => void downloadArchive(at) },
		shareItem([at]),
		accessItem(at),
		{ label: 'Set quota…', icon: 'info', may: session.may('admin', at), run: () => (limiting = at) },
		{ label: 'Rename…', icon: 'rename', shortcut: 'F2', may: session.may('write', at), run: () => (naming = { name: at, how: 'move' }) },
		{ label: 'Move to…', icon: 'arrow', may: session.may('write', at), run: () => (moving = { how: 'move', names: [at] }) },
		{ label: 'Copy…', icon: 'files', may: session.writes, run: () => (naming = { name: at, how: 'copy' }) },
		{ label: 'Delete…', icon: 'trash', shortcut: 'Delete', danger: true, may: session.may('write', at), run: () => remove([], [at]) }
	];

	export function selectionItems(selection: Selection): Record<'share' | 'copy' | 'move' | 'remove', MenuItem> {
		// A search finds a folder and the files in it.
		const names = outermost(selection.names);
		const chosen = new Set(names);
		const files = selection.rows.flatMap((row) => (row.kind === 'file' && chosen.has(row.name) ? [row.file] : []));
		const isWritable = names.every((name) => session.may('write', name));
		return {
			share: shareItem(names, 'Share selection…'),
			copy: { label: 'Copy to…', icon: 'copy', may: session.writes, run: () => (moving = { how: 'copy', names }) },
			move: { label: 'Move to…', icon: 'folder', may: isWritable, run: () => (moving = { how: 'move', names }) },
			remove: { label: 'Delete', icon: 'trash', shortcut: 'Delete', danger: true, may: isWritable, run: () => remove(files, names.filter(isFolder)) }
		};
	}
</script>

{#if naming}
	{@const { name, how, attempt } = naming}
	<NameDialog
		title={how === 'move' ? 'Rename' : 'Copy'}
		name={name.replace(/\/$/, '')}
		verb={how === 'move' ? 'Rename' : 'Copy'}
		{attempt}
		onname={(to) => putAs(how, name, to)}
		onclose={() => (naming = null)}
	/>
{/if}

{#if moving}
	{@const { how, names } = moving}
	<MoveDialog {how} {names} onchoose={(to) => void put(how, into(names, to))} onclose={() => (moving = null)} />
{/if}

{#if resolving !== null}
	<Dialog title="Choose a version of {visible(base(resolving))}" subject={visible(base(resolving))} wide onclose={() => (resolving = null)}>
		<Conflicts
			name={resolving}
			onresolved={() => {
				resolving = null;
				void onchange();
			}}
		/>
	</Dialog>
{/if}

{#if clearing}
	{@const { files, folders } = clearing}
	<ClearDialog {files} {folders} onclear={(below) => void removeAll(files, below, onchange, onstart)} onclose={() => (clearing = null)} />
{/if}

{#if sharing !== null}<ShareDialog names={sharing} onclose={() => (sharing = null)} />{/if}

{#if showingAccess !== null}<AccessDialog folder={showingAccess} onclose={() => (showingAccess = null)} />{/if}

{#if limiting !== null}<QuotaDialog folder={limiting} onclose={() => (limiting = null)} />{/if}
