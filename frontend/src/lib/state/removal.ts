/** Deleting files and whole folders, with how far it is, what did not work, and the way back. */
import { api, type FileEntry, type Progress } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { keptNames } from '$lib/format/history';
import { isFolder, shortName } from '$lib/format/names';
import type { Below } from './below.svelte';
import { keepFolders, LinkConsent } from './leaving';
import { listNames, questions } from './questions.svelte';
import { session } from './session.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';
import { undo, type Deleted, type DeletedFolder } from './undo';

export type DoomedFile = Deleted & Pick<FileEntry, 'conflicts'>;

/** The versions beside the head of each file that has conflicts. */
type Conflicts = ReadonlyMap<string, string[]>;

/**
 * Deletes files, and the folders of `below`, which the nodes go through by themselves. It returns whether anything is gone.
 *
 * It asks before it ends a link or deletes a conflict. `onstart` is called after that, and `changed` once something is gone or back.
 */
export async function remove(files: DoomedFile[], below: Below | null, changed: () => Promise<void>, onstart?: () => void): Promise<boolean> {
	const conflicts = await confirm(files, below).catch((error: unknown) => toasts.fail('Delete', error));
	if (!conflicts) return false;
	onstart?.();
	return perform(files, conflicts, below, changed);
}

/** Null if the user declines. */
async function confirm(files: DoomedFile[], below: Below | null): Promise<Conflicts | null> {
	const names = files.map(({ name }) => name);
	const conflicts = new Map<string, string[]>();
	await inTurns(files.filter((file) => file.conflicts > 0), async ({ name, etag }) => {
		const others = (await api.stat(name)).versions.map(({ version }) => version).filter((version) => version !== api.versionOf({ etag }));
		if (others.length > 0) conflicts.set(name, others);
	});
	const consequences: string[] = [];
	if (conflicts.size > 0) {
		const subject = names.length === 1 ? 'It has' : `${listNames([...conflicts.keys()])} ${conflicts.size === 1 ? 'has' : 'have'}`;
		consequences.push(`${subject} conflicting versions, and all are deleted. Undo brings back only the current one.`);
	}
	if (!below) return (await new LinkConsent().toLeave('Delete', names, consequences)) ? conflicts : null;
	// The question about folders has spoken of links.
	const isDeclined = consequences.length > 0 && (await questions.ask({ kind: 'confirm', verb: 'Delete', names, consequences })) === 'no';
	return isDeclined ? null : conflicts;
}

async function perform(files: DoomedFile[], conflicts: Conflicts, below: Below | null, changed: () => Promise<void>): Promise<boolean> {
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
				for (const version of conflicts.get(file.name) ?? []) await api.remove(file.name, { version });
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
		await keepFolders([...gone, ...goneFolders].map(({ name }) => name));
	});
	toasts.failAll('Delete', failed);
	if (kept.size > 0) toasts.show(keptNames(kept));
	await changed();
	if (gone.length + goneFolders.length === 0) return false;
	const canUndo = goneFolders.every(({ entries, startedAt }) => entries || (startedAt && session.seesHistory));
	const back = { label: 'Undo', run: () => void undo(gone, changed, goneFolders) };
	toasts.show(`Deleted ${one && folders.length === 0 ? one : plural(deleted, 'file')}`, 'plain', canUndo ? back : undefined, one ?? '');
	return true;
}
