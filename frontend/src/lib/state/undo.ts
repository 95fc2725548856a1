/** Bringing back what was deleted or replaced, with what the reader sees of it meanwhile. */
import { count, plural } from '$lib/format/format';
import { isFolder, shortName } from '$lib/format/names';
import { toasts, type Failure } from './toasts.svelte';
import { bringBack, trash, type Gone } from './trash.svelte';
import { inTurns } from './turns';

/** Brings files and folders back, and says at once that it does: of a large file the nodes look at every chunk. */
export async function undo(items: Gone[]): Promise<void> {
	const files = items.flatMap((item) => (item.below ? item.below.map((file) => ({ ...file, item })) : [{ ...item, item }]));
	const number = files.filter(({ name }) => !isFolder(name)).length;
	const one = files.length === 1 ? shortName(files[0]?.name ?? '') : null;
	const what = one ?? plural(number, 'file');
	const failed: Failure[] = [];
	const broken = new Set<Gone>();
	let done = 0;
	await toasts.during(`Restoring ${what}…`, async (tell) => {
		await inTurns(files, async (file) => {
			try {
				await bringBack(file, file.item.by);
			} catch (error) {
				failed.push({ name: file.name, error });
				if (!trash.lost(error)) broken.add(file.item);
			}
			done += 1;
			if (files.length > 1) tell(`Restoring ${count(done)} of ${what}…`, done / files.length);
		});
	});
	// What could not come back now may later.
	trash.forget(items.filter((item) => !broken.has(item)));
	toasts.failAll('Restore', failed);
	const back = number - failed.length;
	if (failed.length < files.length) toasts.show(one || back === 1 ? `${one ?? '1 file'} is back` : `${plural(back, 'file')} are back`, 'good');
}
