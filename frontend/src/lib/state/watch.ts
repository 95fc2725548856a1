/** Keeps an open folder and its quotas up to date. */
import type { Folder } from './folder.svelte';
import { live } from './live.svelte';
import { quotas } from './quotas.svelte';
import { whenReceived } from './receiving';

const REFRESH_MS = 5_000;

/** Loads the folder, and reloads it after changes until the returned function is called. */
export function watchFolder(folder: Folder): () => void {
	const { prefix } = folder;
	void folder.load();
	void quotas.load();
	let soon: ReturnType<typeof setTimeout> | undefined;
	// During a large upload, the pause between reloads grows with their duration.
	let took = 0;
	let again = false;
	const read = async () => {
		again = false;
		const began = Date.now();
		await folder.load();
		if (quotas.above(prefix).length > 0) void quotas.load();
		took = Date.now() - began;
		soon = undefined;
		if (again) later();
	};
	const later = () => {
		again = true;
		soon ??= setTimeout(() => void read(), 150 + 5 * took);
	};
	const stops = [
		whenReceived((name) => {
			if (name.startsWith(prefix)) later();
		}),
		live.whenEvent((event) => {
			if ((event.type === 'written' || event.type === 'conflict') && event.name.startsWith(prefix)) later();
		})
	];
	// An event may be lost.
	const timer = setInterval(() => {
		if (document.hidden || live.link === 'lost') return;
		if (folder.idle) void folder.load();
		// The node counts the trash a while after a delete.
		if (quotas.above(prefix).length > 0) void quotas.load();
	}, REFRESH_MS);
	return () => {
		clearInterval(timer);
		clearTimeout(soon);
		for (const stop of stops) stop();
		folder.stop();
	};
}
