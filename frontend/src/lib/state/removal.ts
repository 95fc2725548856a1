/** Deleting files and whole folders, with how far it is, what did not work, and the way back. */
import { api, type FileEntry, type Progress } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { keptNames } from '$lib/format/history';
import { isFolder, shortName } from '$lib/format/names';
import type { Below } from './below.svelte';
import { session } from './session.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';
import { undo, type Deleted, type DeletedFolder } from './undo';

/**
 * Deletes files, and the folders of `below`, which the nodes go through by themselves. `changed` is called once
 * something is gone or back.
 */
export async function remove(files: FileEntry[], below: Below | null, changed: () => Promise<void>): Promise<void> {
	const folders = below?.folders ?? [];
	const gone: Deleted[] = [];
	const goneFolders: DeletedFolder[] = [];
	const failed: Failure[] = [];
	const kept = new Set<string>();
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
				const onProgress = ({ done, total }: Progress) => tell(`Deleting ${shortName(folder)}: ${count(done)} of ${plural(total, 'file')}…`, total > 0 ? done / total : 0);
				const outcome = await api.folders.remove(folder, onProgress, below?.cursor);
				for (const [name, problem] of outcome.problems) failed.push({ name, error: problem });
				for (const name of outcome.kept) kept.add(name);
				const listed = below?.state === 'whole' ? below.lists.get(folder) : undefined;
				const entries = listed?.filter(({ name }) => !outcome.problems.has(name) && !outcome.kept.has(name));
				const number = entries?.filter(({ name }) => !isFolder(name)).length ?? outcome.done;
				deleted += number;
				if (outcome.done > 0) goneFolders.push({ name: folder, startedAt: outcome.startedAt, files: number, entries });
			} catch (error) {
				failed.push({ name: folder, error });
			}
		}
	});
	toasts.failAll('Delete', failed);
	if (kept.size > 0) toasts.show(keptNames(kept));
	await changed();
	if (gone.length + goneFolders.length === 0) return;
	const canUndo = goneFolders.every(({ entries, startedAt }) => entries || (startedAt && session.seesHistory));
	const back = { label: 'Undo', run: () => void undo(gone, changed, goneFolders) };
	toasts.show(`Deleted ${one && folders.length === 0 ? one : plural(deleted, 'file')}`, 'plain', canUndo ? back : undefined, one ?? '');
}
