/** Deleting files and whole folders, with how far it is, what did not work, and the way back. */
import { api, type FileEntry } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { isFolder, shortName } from '$lib/format/names';
import type { Below } from './below.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';
import { undo, type Deleted } from './undo';

/**
 * Deletes files, and the folders of `below`, which the nodes go through by themselves. `changed` is called once
 * something is gone or back.
 */
export async function remove(files: FileEntry[], below: Below | null, changed: () => Promise<void>): Promise<void> {
	const folders = below?.folders ?? [];
	const gone: Deleted[] = [];
	const failed: Failure[] = [];
	const one = files.length + folders.length === 1 ? shortName(files[0]?.name ?? folders[0] ?? '') : null;
	let deleted = 0;
	await toasts.during(`Deleting ${one ?? plural(files.length + folders.length, 'entry', 'entries')}…`, async (tell) => {
		await inTurns(files, async (file) => {
			try {
				await api.remove(file.name, { etag: file.etag });
				gone.push(file);
				deleted += 1;
				tell(`Deleting ${count(deleted)} of ${plural(files.length, 'file')}…`, deleted / files.length);
			} catch (error) {
				failed.push({ name: file.name, error });
			}
		});
		for (const folder of folders) {
			try {
				const outcome = await api.folders.remove(folder, ({ done, total }) =>
					tell(`Deleting ${shortName(folder)}: ${count(done)} of ${plural(total, 'file')}…`, total > 0 ? done / total : 0)
				);
				for (const [name, problem] of outcome.problems) failed.push({ name, error: problem });
				if (below?.state !== 'whole') {
					deleted += outcome.done;
					continue;
				}
				const list = below.lists.get(folder)?.filter(({ name }) => !outcome.problems.has(name)) ?? [];
				deleted += list.filter(({ name }) => !isFolder(name)).length;
				for (const file of list) gone.push(file);
			} catch (error) {
				failed.push({ name: folder, error });
			}
		}
	});
	toasts.failAll('Delete', failed);
	await changed();
	if (gone.length === 0 && (deleted === 0 || failed.length > 0)) return;
	const back = { label: 'Undo', run: () => void undo(gone, changed) };
	toasts.show(`Deleted ${one && folders.length === 0 ? one : plural(deleted, 'file')}`, 'plain', gone.length > 0 ? back : undefined, one ?? '');
}
