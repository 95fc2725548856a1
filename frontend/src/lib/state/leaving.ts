/** What moves and deletes have in common: a name that is given up ends its links, and may leave its folder empty. */
import { api, ApiError } from '$lib/api';
import { commonFolder, crumbs, folder } from '$lib/format/names';
import { exists } from './existing';
import { listNames } from './questions.svelte';
import { session } from './session.svelte';
import { toasts } from './toasts.svelte';
import { inTurns } from './turns';

/** The sentence about the links to these names or into these folders; empty if the node knows of none. */
export async function linkWarnings(names: string[]): Promise<string[]> {
	const given = new Set(names);
	const only = names.length === 1 ? names[0] : undefined;
	const all = await api.shares.linkedNames(only ?? commonFolder(names));
	const linked = [...all].filter((name) => given.has(name) || crumbs(folder(name)).some(({ prefix }) => given.has(prefix)));
	if (linked.length === 0) return [];
	const subject = linked.length === 1 && linked[0] === only ? 'it' : listNames(linked);
	return [`Share links to ${subject} stop working, also if you undo this.`];
}

/** Keeps the folders that these names have left. An uploaded folder has no marker, and would end with its last file. */
export async function keepFolders(left: string[]): Promise<void> {
	const folders = [...new Set(left.map(folder))].filter((name) => name !== '' && session.may('write', name));
	await inTurns(folders, async (name) => {
		try {
			if (!(await exists(name))) await api.folders.make(name);
		} catch (error) {
			if (!(error instanceof ApiError && error.status === 412)) toasts.failAll('Keep the empty folder', [{ name, error }]);
		}
	});
}
