/** Restores of single files, and the summary of what a larger restore would change. */
import { api, errorOf, type RestoreAction, type RestoreChange, type RestoreRequest } from '$lib/api';
import { isFolder, shortName } from '$lib/format/names';
import type { PastFile } from './history';
import { toasts } from './toasts.svelte';

export interface Plan {
	totals: Record<RestoreAction, { files: number; folders: number }>;
	/** The first changes of each kind, so that many restored files cannot hide the deleted ones. */
	examples: Record<RestoreAction, RestoreChange[]>;
	/** The first name that cannot be restored, and how many there are. */
	failure: { name: string; problem: Error; count: number } | null;
	/** The folder's own marker is newer and will be deleted. The folder stays, but links to it end. */
	endsLinks: boolean;
	/** The names that someone else has changed after the actor. */
	kept: Set<string>;
	/** The callers that made the last change of a name in the plan. */
	callers: Set<string>;
	/** From before the preview. The restore leaves what has changed since. */
	cursor: string;
}

export const MOST_EXAMPLES = 100;

/** Asks the node what a restore would change. `onProgress` gets the share of the names that it has examined. */
export async function plan(restore: RestoreRequest, onProgress: (share: number) => void, signal: AbortSignal): Promise<Plan> {
	const none = () => ({ files: 0, folders: 0 });
	const found: Plan = {
		totals: { create: none(), replace: none(), delete: none() },
		examples: { create: [], replace: [], delete: [] },
		failure: null,
		endsLinks: false,
		kept: new Set(),
		callers: new Set(),
		cursor: await api.cursor(signal)
	};
	for await (const line of api.restore.preview(restore, signal)) {
		if (line.type === 'progress') onProgress(line.total > 0 ? line.done / line.total : 0);
		else if (line.type === 'kept') found.kept.add(line.name);
		else if (line.type === 'failed') (found.failure ??= { name: line.name, problem: errorOf(line), count: 0 }).count += 1;
		else if (line.type === 'change' && line.action === 'delete' && line.name === restore.name && isFolder(line.name)) found.endsLinks = true;
		else if (line.type === 'change') {
			if (line.by) found.callers.add(line.by);
			found.totals[line.action][isFolder(line.name) ? 'folders' : 'files'] += 1;
			if (found.examples[line.action].length < MOST_EXAMPLES) found.examples[line.action].push(line);
		}
	}
	return found;
}

/** Makes a version the current one. With `ifAbsent` it refuses if the name is in use again. */
export async function restoreVersion(name: string, version: string, ifAbsent: boolean): Promise<void> {
	if (ifAbsent && (await api.head(name))) throw new Error('there is a new file of that name already');
	const problem = (await api.restore.run({ name, version })).problems.get(name);
	if (problem !== undefined) throw problem;
}

/** The same, with the result in a toast. */
export async function restoreFile({ name, version }: PastFile, success: string, ifAbsent = false): Promise<void> {
	try {
		await toasts.during(`Restoring ${shortName(name)}…`, () => restoreVersion(name, version, ifAbsent));
		toasts.show(success, 'good', undefined, shortName(name));
	} catch (error) {
		toasts.fail(`Restore ${shortName(name)}`, error);
	}
}
