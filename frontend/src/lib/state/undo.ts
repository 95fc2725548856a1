/**
 * "Undo" after a delete. The node takes back the caller's changes in a folder, which also brings its members back.
 *
 * Single files, and folders without history, are copied version by version. That restores exactly what the delete removed, and
 * refuses a name that is in use again. For a member without history, that check is not atomic.
 */
import { api, ApiError, Unreachable, type FileEntry, type Progress, type Restored } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { isKept } from '$lib/format/history';
import { withPinnedDate } from '$lib/format/meta';
import { commonFolder, isFolder, shortName } from '$lib/format/names';
import { restoreVersion } from './restoring';
import { session } from './session.svelte';
import { settings } from './settings.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';

/** A deleted file, or the marker of a deleted folder. */
export type Deleted = Pick<FileEntry, 'name' | 'cid' | 'etag' | 'content_type' | 'attributes' | 'created_at'>;

export interface DeletedFolder {
	name: string;
	/** When its delete began, by the node's clock. */
	startedAt: string | undefined;
	/** The number of deleted files. */
	files: number;
	/** Undefined if there were too many to list. */
	entries: Deleted[] | undefined;
}

/** Brings files and folders back. It shows progress at once, because the nodes check every chunk of a large file. */
export async function undo(singles: Deleted[], changed?: () => Promise<void>, folders: DeletedFolder[] = []): Promise<void> {
	const number = singles.filter(({ name }) => !isFolder(name)).length + folders.reduce((sum, { files }) => sum + files, 0);
	const names = [...singles, ...folders].map(({ name }) => name);
	const one = names.length === 1 && (singles.length === 1 || number === 0) ? shortName(names[0] ?? '') : null;
	const what = one ?? plural(number, 'file');
	const failed: Failure[] = [];
	let files = singles;
	let back = number;
	const restoreAll = async (tell: (text: string, share: number) => void): Promise<void> => {
		const onProgress = ({ done, total }: Progress) => total > 1 && tell(`Restoring ${count(done)} of ${what}…`, done / total);
		for (const folder of folders) {
			try {
				const restored = await takeBack(folder, onProgress);
				if (!restored) files = [...files, ...(folder.entries ?? [])];
				for (const [name, error] of restored?.problems ?? []) failed.push({ name, error });
				for (const name of restored?.kept ?? []) failed.push({ name, error: new Error(NAME_TAKEN) });
			} catch (error) {
				failed.push({ name: folder.name, error });
				back -= folder.files;
			}
		}
		let done = 0;
		await inTurns(files, async (file) => {
			await bringBack(file).catch((error: unknown) => failed.push({ name: file.name, error }));
			onProgress({ done: ++done, total: files.length });
		});
	};
	await toasts.during(`Restoring ${what}…`, restoreAll, commonFolder(names));
	toasts.failAll('Restore', failed);
	back -= failed.filter(({ name }) => !isFolder(name)).length;
	if (back > 0 || failed.length === 0) toasts.show(one || back === 1 ? `${one ?? '1 file'} is back` : `${plural(back, 'file')} are back`, 'good', undefined, one ?? '');
	const retryable = new Set(failed.filter(({ error }) => isTemporary(error)).map(({ name }) => name));
	const rest = files.filter(({ name }) => retryable.has(name));
	const restFolders = folders.filter(({ name }) => retryable.has(name) && rest.every((file) => file.name !== name));
	const left = rest.length + restFolders.length;
	if (left > 0) toasts.offerRetry(`${plural(left, 'entry', 'entries')} could not be restored yet`, () => void undo(rest, changed, restFolders));
	await changed?.();
}

/** Takes back the caller's changes in a folder since its delete began; null if its listed entries have to be copied instead. */
async function takeBack({ name, startedAt, entries }: DeletedFolder, onProgress: (progress: Progress) => void): Promise<Restored | null> {
	const hasHistory = session.seesHistory && startedAt !== undefined && isKept(await api.history.policy(name));
	if (hasHistory) return api.restore.run({ name, as_of: startedAt, by: session.me?.id }, onProgress);
	if (!entries) throw new Error('history is off there');
	return null;
}

const NAME_TAKEN = 'there is a new file of that name already';

const isTemporary = (error: unknown): boolean => error instanceof Unreachable || (error instanceof ApiError && error.status >= 500);

async function bringBack({ name, cid, etag, content_type, attributes, created_at }: Deleted): Promise<void> {
	const version = api.versionOf({ etag });
	// Only a reader of the whole store may copy from a CID.
	const source = session.may('read', '') ? { cid, content_type, attributes: withPinnedDate({ attributes, created_at }) } : { from: name, version };
	try {
		if (isFolder(name)) await api.folders.make(name, attributes ?? {});
		else await api.copy(source, name, settings.durability);
	} catch (error) {
		if (!(error instanceof ApiError)) throw error;
		if (error.status === 412) {
			if (isFolder(name)) return;
			throw new Error(NAME_TAKEN, { cause: error });
		}
		// While history is off, only a restore finds the version. It is the second choice, because it takes no precondition.
		if (error.status === 404 && source.from) return restoreVersion(name, version, true);
		if (error.status === 404) throw new Error('its content is no longer stored, so it cannot be restored', { cause: error });
		throw error;
	}
}
