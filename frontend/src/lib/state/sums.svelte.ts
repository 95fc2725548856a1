/**
 * How much is in the folders of a folder, and since when, as far as that is cheap to know: a few pages of names are
 * read, and a folder that fills more than one is left out.
 */
import { api, type FileEntry } from '$lib/api';
import { modified } from '$lib/format/meta';
import { isFolder } from '$lib/format/names';

export interface Sum {
	files: number;
	size: number;
	/** When the newest file in it was modified, in milliseconds. An empty folder has the date of its marker. */
	newest: number;
}

const PAGE = 1_000;
const MOST_PAGES = 4;
/** Names are read again so often at most, however much happens. */
const LEAST_MS = 10_000;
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
			sum.newest = sum.files === 0 ? modified(file) : Math.max(sum.newest, modified(file));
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
			this.of = await this.#sum(abort.signal);
		} catch {
			// It is read again with the next change; the folder itself says what is wrong.
		}
		if (this.#abort === abort) this.#abort = null;
	}

	async #sum(signal: AbortSignal): Promise<Map<string, Sum>> {
		const sums = new Map<string, Sum>();
		let after: string | null = null;
		for (let page = 0; page < MOST_PAGES; page += 1) {
			const found: Awaited<ReturnType<typeof api.list>> = await api.list({ prefix: this.prefix, after, limit: PAGE }, signal);
			add(sums, this.prefix, found.files);
			after = found.next ?? null;
			if (after === null) return sums;
			// The rest of the folder in which the page ends is left out, if it began there or before.
			const slash = after.indexOf('/', this.prefix.length);
			const folder = slash < 0 ? null : after.slice(0, slash + 1);
			if (folder && found.files[0]?.name.startsWith(folder)) {
				sums.delete(folder);
				after = folder + END;
			} else if (folder && page === MOST_PAGES - 1) sums.delete(folder);
		}
		return sums;
	}

	stop(): void {
		clearTimeout(this.#again);
		this.#abort?.abort();
	}
}
