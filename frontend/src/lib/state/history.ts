/** The rows of the trash and of a folder at an earlier time. */
import { api, type HistoryVersion } from '$lib/api';
import { folder, isFolder, NAMES } from '$lib/format/names';

/** A version that can be previewed and downloaded. */
export type PastFile = Pick<HistoryVersion, 'name' | 'version' | 'cid' | 'size' | 'content_type' | 'created_at' | 'attributes'>;

export interface Entry {
	name: string;
	/** Absent for a folder. */
	file?: PastFile;
	/** When and by which caller it was deleted, if it is in the trash. */
	ended?: HistoryVersion['ended'];
	/** For a folder that stands for many deleted files: their number. `ended` is then the latest delete. */
	files?: number;
}

export interface Entries {
	entries: Entry[];
	/** Where the next page begins; null after the last. */
	next: string | null;
}

export interface TrashEntries extends Entries {
	/** The trash is too large for one list, so it is browsed one folder at a time. */
	byFolder: boolean;
}

export interface PastEntries extends Entries {
	/** The names so far that are shown with an older version or may be missing, and why. */
	inexact: Map<string, string>;
}

export const PAGE = 1_000;
/** A subfolder with more deleted files than this is one row of the trash. */
const MOST_LOOSE_FILES = 10;

const deleted = (version: HistoryVersion): Entry => ({ name: version.name, ended: version.ended, ...(isFolder(version.name) ? {} : { file: version }) });
const deletedAt = ({ ended }: Entry): number => Date.parse(ended?.at ?? '');

/** Adds a page of one folder's listing. Folders come first, and the folder's own marker is no entry. */
function append(before: Entries | undefined, prefixes: string[] | undefined, files: Entry[], next: string | null | undefined): Entries {
	const all = [...(before?.entries ?? []), ...(prefixes ?? []).map((name) => ({ name })), ...files.filter(({ name }) => !isFolder(name))];
	all.sort((a, b) => NAMES.compare(a.name, b.name));
	return { entries: [...all.filter(({ name }) => isFolder(name)), ...all.filter(({ name }) => !isFolder(name))], next: next ?? null };
}

/** A folder's trash, or `before` with its next page. A trash that fits one page includes subfolders and starts with the latest delete. */
export async function readTrash(prefix: string, signal: AbortSignal, before?: Entries): Promise<TrashEntries> {
	if (!before) {
		const { files, next } = await api.history.trash({ prefix, limit: PAGE }, signal);
		if (!next) {
			const entries = files.filter(({ name }) => name !== prefix).map(deleted);
			return { entries: entries.sort((a, b) => deletedAt(b) - deletedAt(a)), next: null, byFolder: false };
		}
	}
	const page = await api.history.trash({ prefix, delimiter: '/', after: before?.next, limit: PAGE }, signal);
	return { ...append(before, page.prefixes, page.files.map(deleted), page.next), byFolder: true };
}

/** Replaces many deleted files of one subfolder by the deepest folder that holds them all, so that a deleted folder is one row. */
export function grouped(prefix: string, entries: Entry[]): Entry[] {
	const subfolderOf = ({ name }: Entry): string => name.slice(0, name.indexOf('/', prefix.length) + 1);
	const groups = new Map<string, Entry[]>();
	for (const entry of entries) {
		const group = groups.get(subfolderOf(entry)) ?? [];
		group.push(entry);
		groups.set(subfolderOf(entry), group);
	}
	groups.delete('');
	for (const [subfolder, group] of groups) if (countFiles(group) <= MOST_LOOSE_FILES) groups.delete(subfolder);
	return entries.flatMap((entry) => {
		const group = groups.get(subfolderOf(entry));
		if (!group) return [entry];
		return entry === group[0] ? [{ name: group.reduce(enclosing, entry.name), ended: entry.ended, files: countFiles(group) }] : [];
	});
}

const countFiles = (entries: Entry[]): number => entries.filter(({ file }) => file).length;

/** The deepest folder that is or contains both `path` and the entry. */
const enclosing = (path: string, entry: Entry): string => (path === '' || (isFolder(path) && entry.name.startsWith(path)) ? path : enclosing(folder(path), entry));

/** A folder at a time or in a snapshot, or `before` with its next page. */
export async function readPast(prefix: string, asOf: string, signal: AbortSignal, before?: PastEntries): Promise<PastEntries> {
	const page = await api.history.listAsOf({ prefix, delimiter: '/', after: before?.next, limit: PAGE }, asOf, signal);
	const files = page.files.map((file) => ({ name: file.name, file: { ...file, version: file.etag.replaceAll('"', '') } }));
	const inexact = new Map([...(before?.inexact ?? []), ...(page.inexact ?? []).map(({ name, problem }) => [name, problem] as const)]);
	return { ...append(before, page.prefixes, files, page.next), inexact };
}
