/**
 * The sizes and dates of the folders in a folder. A few pages of names give both. If those do not cover everything,
 * the node adds up the sizes, and the remaining folders have no date.
 */
import { api, type FileEntry, type FolderSizes } from '$lib/api';
import { modified } from '$lib/format/meta';
import { isFolder } from '$lib/format/names';

export interface Sum {
	files: number;
	size: number;
	/** When the newest file in it was modified, in milliseconds. An empty folder has the date of its marker. */
	newest?: number;
}

const PAGE = 1_000;
const MOST_PAGES = 4;
/** Names are read again so often at most, however much happens. */
const LEAST_MS = 10_000;
/** A page of sizes covers 20,000 names. */
const MOST_SIZE_PAGES = 100;
/** Each such page postpones the next read by this much. */
const REST_PER_SIZE_PAGE_MS = 30_000;
/** Sorts after every name in a folder. */
const END = '\u{10ffff}';

/** Adds a page of names below `prefix`, which are in order, to what is known of each folder in it. */
export function add(sums: Map<string, Sum>, prefix: string, files: FileEntry[]): void {
	for (const file of files) {
		const { name, size } = file;
		const slash = name.indexOf('/', prefix.length);
		if (slash < 0) continue;
		const folder = name.slice(0, slash + 1);
		const sum = sums.get(folder) ?? { files: 0, size: 0, newest: modified(file) };
		if (!isFolder(name)) {
			sum.newest = sum.files === 0 ? modified(file) : Math.max(sum.newest ?? -Infinity, modified(file));
			sum.files += 1;
		}
		sum.size += size;
		sums.set(folder, sum);
	}
}

export class Sums {
	of = $state.raw<ReadonlyMap<string, Sum>>(new Map());
	#abort: AbortController | null = null;
	#at = -Infinity;
	#again: ReturnType<typeof setTimeout> | undefined;

	constructor(readonly prefix: string) {}

	async read(): Promise<void> {
		const wait = this.#at + LEAST_MS - Date.now();
		clearTimeout(this.#again);
		if (wait > 0 || this.#abort) {
			this.#again = setTimeout(() => void this.read(), Math.max(wait, 1_000));
			return;
		}
		this.#at = Date.now();
		const abort = new AbortController();
		this.#abort = abort;
		try {
			const sums = new Map<string, Sum>();
			if (await this.#addListed(sums, abort.signal)) this.of = sums;
			else await this.#addLarge(sums, abort.signal);
		} catch {
			// It is read again with the next change; the folder itself says what is wrong.
		}
		if (this.#abort === abort) this.#abort = null;
	}

	/** Returns whether no folder was left out. */
	async #addListed(sums: Map<string, Sum>, signal: AbortSignal): Promise<boolean> {
		let isComplete = true;
		let after: string | null = null;
		for (let page = 0; page < MOST_PAGES; page += 1) {
			const found: Awaited<ReturnType<typeof api.list>> = await api.list({ prefix: this.prefix, after, limit: PAGE }, signal);
			add(sums, this.prefix, found.files);
			after = found.next ?? null;
			if (after === null) return isComplete;
			// The rest of the folder in which the page ends is left out, if it began there or before.
			const slash = after.indexOf('/', this.prefix.length);
			const folder = slash < 0 ? null : after.slice(0, slash + 1);
			if (folder && found.files[0]?.name.startsWith(folder)) {
				sums.delete(folder);
				isComplete = false;
				after = folder + END;
			} else if (folder && page === MOST_PAGES - 1) sums.delete(folder);
		}
		return false;
	}

	/** Shows each folder as soon as its size is complete. Until then it keeps its previous size. */
	async #addLarge(listed: ReadonlyMap<string, Sum>, signal: AbortSignal): Promise<void> {
		const sizes = new Map<string, Sum>();
		let after: string | null = null;
		this.of = new Map([...this.of, ...listed]);
		for (let page = 0; page < MOST_SIZE_PAGES; page += 1) {
			const { folders, next }: FolderSizes = await api.browse.sizes(this.prefix, after, signal);
			this.#at += REST_PER_SIZE_PAGE_MS;
			for (const { folder, files, bytes } of folders) {
				const before = sizes.get(folder) ?? { files: 0, size: 0 };
				sizes.set(folder, { files: before.files + files, size: before.size + bytes });
			}
			const complete = [...sizes].filter(([folder]) => folder !== this.prefix && !next?.startsWith(folder));
			this.of = new Map([...this.of, ...complete, ...listed]);
			if (!next) return;
			after = next;
		}
	}

	stop(): void {
		clearTimeout(this.#again);
		this.#abort?.abort();
	}
}
