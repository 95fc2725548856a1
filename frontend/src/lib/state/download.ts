/** Saves files to the user's disk. The browser fetches them by itself, whatever their size, except on the iOS home screen. */
import { api } from '$lib/api';
import { isIosApp } from '$lib/format/device';
import { bytes, plural } from '$lib/format/format';
import { base, commonFolder, isFolder, shortName } from '$lib/format/names';
import { saving } from './saving.svelte';
import type { Selection } from './selection.svelte';
import { settings } from './settings.svelte';
import { toasts } from './toasts.svelte';

export async function download(name: string, version?: string): Promise<void> {
	try {
		save(await api.address(name, { download: true, version }), base(name));
	} catch (error) {
		toasts.fail('Download', error);
	}
}

/** Downloads a folder, or some of the names below it, as one ZIP file. */
export async function downloadArchive(folder: string, names?: string[]): Promise<void> {
	try {
		const archive = await toasts.during('Preparing the download…', () => api.browse.archive(folder, names));
		save(archive.url, `${shortName(folder) || 'Files'}.zip`);
		if (!saving.pending) toasts.show(`Downloading ${plural(archive.files, 'file')} as a ZIP file of ${bytes(archive.bytes, settings.units)}`);
	} catch (error) {
		toasts.fail('Download', error);
	}
}

/** Downloads a single file as it is, and anything else as a ZIP file. */
export function downloadSelection({ folder, names, isAll }: Selection): Promise<void> {
	const [only] = names;
	if (only !== undefined && names.length === 1) return isFolder(only) ? downloadArchive(only) : download(only);
	if (!names.every((name) => name.startsWith(folder.prefix) && name !== folder.prefix)) return downloadArchive(commonFolder(names), names);
	// The length of a list of names is limited, but that of a whole folder is not.
	return downloadArchive(folder.prefix, isAll && !folder.isFiltered && !folder.loading ? undefined : names);
}

/** Saves bytes that exist only in this page. */
export function downloadBytes(name: string, content: Uint8Array<ArrayBuffer>): void {
	const source = new Blob([content], { type: 'application/octet-stream' });
	if (isIosApp(navigator) && 'canShare' in navigator) {
		saving.pending = { source, filename: base(name) };
		return;
	}
	const url = URL.createObjectURL(source);
	clickLink(url, base(name));
	setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

function save(url: string, filename: string): void {
	if (isIosApp(navigator)) saving.pending = { source: url, filename };
	else clickLink(url);
}

/** Without `filename`, the response names the file. */
function clickLink(url: string, filename = ''): void {
	const link = document.createElement('a');
	link.href = url;
	link.download = filename;
	link.rel = 'noopener';
	document.body.append(link);
	link.click();
	link.remove();
}
