/** Files that were picked or dropped, on their way into a folder. */
import { api, ApiError } from '$lib/api';
import { plural } from '$lib/format/format';
import { refuse, visible } from '$lib/format/names';
import { dropped, type Picked } from './dropped';
import { session } from './session.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';
import { uploads } from './uploads.svelte';

const folderListeners = new Set<(name: string) => void>();

/** Calls back with the name of each file and empty folder that has arrived, until the returned function is called. */
export function whenReceived(callback: (name: string) => void): () => void {
	const stopFiles = uploads.whenStored(({ name }) => callback(name));
	folderListeners.add(callback);
	return () => {
		stopFiles();
		folderListeners.delete(callback);
	};
}

/** Queues files, and says which cannot be stored under their names. */
export function receive(prefix: string, files: Picked[]): void {
	const named = files.map(({ file, path }) => ({ file, name: prefix + path, wrong: refuse(prefix + path) }));
	const bad = named.filter(({ wrong }) => wrong !== null);
	if (bad[0]) toasts.show(`Left out ${plural(bad.length, 'file')}: ${visible(bad[0].name.slice(prefix.length))}. ${bad[0].wrong}`, 'bad');
	if (bad.length < named.length) uploads.add(bad.length ? named.filter(({ wrong }) => wrong === null) : named);
}

/** Queues all that is in what was dropped. Must be called within the event. */
export function receiveDropped(prefix: string, data: DataTransfer): void {
	toasts
		.during('Reading the folder…', (tell) => dropped(data, (count) => tell(`Reading the folder: ${plural(count, 'file')}…`)))
		.then(({ files, emptyFolders }) => {
			receive(prefix, files);
			return toasts.during('Creating empty folders…', () => makeFolders(emptyFolders.map((path) => `${prefix}${path}/`)));
		})
		.catch((error: unknown) => toasts.fail('Upload', error));
}

async function makeFolders(names: string[]): Promise<void> {
	if (names.some((name) => !session.may('write', name))) return toasts.show(`Left out ${plural(names.length, 'empty folder')}: you may only add files here.`);
	const failures: Failure[] = [];
	await inTurns(names, async (name) => {
		try {
			await api.folders.make(name);
			for (const listener of folderListeners) listener(name);
		} catch (error) {
			const exists = error instanceof ApiError && error.status === 412;
			if (!exists) failures.push({ name, error });
		}
	});
	toasts.failAll('Create the empty folder', failures);
}

export const hasFiles = (event: DragEvent): boolean => event.dataTransfer?.types.includes('Files') ?? false;
