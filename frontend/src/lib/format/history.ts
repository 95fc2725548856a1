/** The addresses of the history pages, and history in plain words. */
import type { AffectedFolder, FolderHistory } from '$lib/api';
import { count, localIso, plural } from './format';
import { base, folder, folderHref, isFolder, shortName, visible } from './names';

export { minute } from './format';

export const DAY_SECS = 86_400;

export const trashHref = (prefix: string): string => `${folderHref(prefix)}?trash`;
export const historyHref = (prefix: string): string => `${folderHref(prefix)}?history`;
/** The page of a folder at a time or in a snapshot. */
export const pastHref = (prefix: string, asOf: string): string => `${folderHref(prefix)}?at=${encodeURIComponent(asOf)}`;

/** The same page, with the preview of undoing one key's changes open. */
export const undoHref = (prefix: string, asOf: string, key: string): string => `${pastHref(prefix, asOf)}&restore=${encodeURIComponent(key)}`;

/** `a.txt and 2 more were changed meanwhile, and stay as they are.` */
export function keptNames(names: ReadonlySet<string>, when = 'meanwhile'): string {
	const [first = ''] = names;
	if (names.size === 1) return `${shortName(first)} was changed ${when}, and stays as it is.`;
	return `${shortName(first)} and ${count(names.size - 1)} more were changed ${when}, and stay as they are.`;
}

/** `anna (laptop) deleted 1,200 files in photos/2019.` */
export function massDeletion(author: string, { folder, files, has_deleted, has_overwritten }: AffectedFolder): string {
	const verb = !has_overwritten ? 'deleted' : has_deleted ? 'deleted or overwrote' : 'overwrote';
	return visible(`${author} ${verb} ${plural(files, 'file')}${folder === '/' ? '' : ` in ${folder.slice(0, -1)}`}.`);
}

/** What a folder is called in a sentence. */
export const folderTitle = (prefix: string): string => (prefix === '' ? 'all files' : shortName(prefix));

/** Whether deleted and replaced files of a folder are kept. */
export const isKept = (policy: FolderHistory): boolean => !!policy.reaches_back_to && policy.keep_secs > 0;

/** A period in the largest unit that states it exactly: `7 days`, `36 hours`. */
export function period(seconds: number): string {
	const [size, unit] = ([[DAY_SECS, 'day'], [3_600, 'hour'], [60, 'minute']] as const).find(([size]) => seconds % size === 0) ?? [1, 'second'];
	return plural(seconds / size, unit);
}

/** `3 files and 1 folder`, without a part that is zero. */
export function filesAndFolders(files: number, folders: number): string {
	if (folders === 0) return plural(files, 'file');
	return files === 0 ? plural(folders, 'folder') : `${plural(files, 'file')} and ${plural(folders, 'folder')}`;
}

/** The name for a restored copy beside the original: `a/b (2026-03-01 14.30).txt`. Windows allows no colon in a name. */
export function copyName(name: string, time: string | number): string {
	const last = base(name);
	const dot = last.lastIndexOf('.');
	const end = isFolder(name) ? last.length - 1 : dot > 0 ? dot : last.length;
	return `${folder(name)}${last.slice(0, end)} (${localIso(time).slice(0, -3).replace('T', ' ').replace(':', '.')})${last.slice(end)}`;
}
