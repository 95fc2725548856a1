/**
 * "Undo" after a delete. It copies each deleted version, so it also works while history is off, restores exactly what this
 * delete removed, and refuses a name that is in use again. For a member without history, that check is not atomic.
 */
import { api, ApiError, Unreachable, type FileEntry } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { withPinnedDate } from '$lib/format/meta';
import { commonFolder, isFolder, shortName } from '$lib/format/names';
import { restoreVersion } from './restoring';
import { session } from './session.svelte';
import { settings } from './settings.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';

/** A deleted file, or the marker of a deleted folder. */
export type Deleted = Pick<FileEntry, 'name' | 'cid' | 'etag' | 'content_type' | 'attributes' | 'created_at'>;

/** Brings files and folders back. It shows progress at once, because the nodes check every chunk of a large file. */
export async function undo(files: Deleted[], changed?: () => Promise<void>): Promise<void> {
	const number = files.filter(({ name }) => !isFolder(name)).length;
	const one = files.length === 1 ? shortName(files[0]?.name ?? '') : null;
	const what = one ?? plural(number, 'file');
	const failed: Failure[] = [];
	let done = 0;
	const restoreAll = async (tell: (text: string, share: number) => void): Promise<void> => {
		await inTurns(files, async (file) => {
			await bringBack(file).catch((error: unknown) => failed.push({ name: file.name, error }));
			done += 1;
			if (files.length > 1) tell(`Restoring ${count(done)} of ${what}…`, done / files.length);
		});
	};
	await toasts.during(`Restoring ${what}…`, restoreAll, commonFolder(files.map(({ name }) => name)));
	toasts.failAll('Restore', failed);
	const back = number - failed.filter(({ name }) => !isFolder(name)).length;
	if (failed.length < files.length) toasts.show(one || back === 1 ? `${one ?? '1 file'} is back` : `${plural(back, 'file')} are back`, 'good', undefined, one ?? '');
	const retryable = new Set(failed.filter(({ error }) => isTemporary(error)).map(({ name }) => name));
	const rest = files.filter(({ name }) => retryable.has(name));
	if (rest.length > 0) toasts.offerRetry(`${plural(rest.length, 'entry', 'entries')} could not be restored yet`, () => void undo(rest, changed));
	await changed?.();
}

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
			throw new Error('there is a new file of that name already', { cause: error });
		}
		// While history is off, only a restore finds the version. It is the second choice, because it takes no precondition.
		if (error.status === 404 && source.from) return restoreVersion(name, version, true);
		if (error.status === 404) throw new Error('its content is no longer stored, so it cannot be restored', { cause: error });
		throw error;
	}
}
