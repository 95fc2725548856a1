/** Keeps an open page in step with changes of access, and with folders that were renamed. */
import { goto } from '$app/navigation';
import { page } from '$app/state';
import { api, type RecentFolderMove } from '$lib/api';
import { fileHref, folderHref, shortName } from '$lib/format/names';
import { drafts } from './drafts.svelte';
import { live } from './live.svelte';
import { session } from './session.svelte';
import { toasts } from './toasts.svelte';
import { uploads } from './uploads.svelte';

const CHECK_MS = 3_000;

class Following {
	/** The moves that were dealt with or are older than this page; null before the first answer. */
	#known: Set<string> | null = null;
	/** When the last successful check began. */
	#checkedAt = 0;
	#checking: Promise<void> = Promise.resolve();

	/** Checks until the returned function is called. */
	start(): () => void {
		let isChecking = false;
		const timer = setInterval(() => {
			if (isChecking || live.link !== 'live' || (document.hidden && uploads.unfinished === 0)) return;
			isChecking = true;
			session.refresh();
			void this.check().finally(() => (isChecking = false));
		}, CHECK_MS);
		const unsubscribe = session.whenChanged(() => (this.#known = null));
		return () => {
			clearInterval(timer);
			unsubscribe();
		};
	}

	/** Follows the folders that were renamed since the last check. If it fails, the next one makes up for it. */
	check(): Promise<void> {
		return (this.#checking = this.#checking.then(() => this.#read()).catch(() => {}));
	}

	async #read(): Promise<void> {
		if (!session.seesHistory) return;
		const began = performance.now();
		const moves = await api.folders.recentMoves();
		const fresh = moves.filter(({ id }) => this.#known && !this.#known.has(id));
		if (fresh.length > 0) {
			const rename = (name: string): string => fresh.reduce(renamed, name);
			uploads.follow(rename, this.#checkedAt);
			await drafts.follow(rename);
			await followWithPage(rename);
		}
		this.#known = new Set(moves.map(({ id }) => id));
		this.#checkedAt = began;
	}
}

const renamed = (name: string, { from, to }: RecentFolderMove): string => (name.startsWith(from) ? to + name.slice(from.length) : name);

async function followWithPage(rename: (name: string) => string): Promise<void> {
	const { path, name: file } = page.params;
	const name = page.route.id?.startsWith('/file') ? (path ? `${path.replace(/\/+$/, '')}/` : file) : undefined;
	if (!name || rename(name) === name) return;
	if (session.user) await session.learn();
	toasts.show(`${shortName(name)} was renamed or moved, and this page has followed it.`, 'plain', undefined, shortName(name));
	await goto((path ? folderHref : fileHref)(rename(name)) + page.url.search, { replaceState: true });
}

export const following = new Following();
