/** A search of all names below a folder, which the node runs. */
import { api, type FileEntry } from '$lib/api';
import { explain } from './explain';
import { settings } from './settings.svelte';

/** The search starts once typing has paused for this long. */
const PAUSE_MS = 200;
const PAGE = 500;
/** How many pages of mostly hidden files are read on top of each page asked for. A Mac's `._` files sort before all others. */
export const MAX_SKIPPED_PAGES = 20;

export interface Found {
	files: FileEntry[];
	prefixes: string[];
	/** Where the next page starts; null if there is none. */
	next: string | null;
}

export class Search {
	/** The results for the current words; null until the node has answered. */
	found = $state.raw<Found | null>(null);
	running = $state(false);
	error = $state<string | null>(null);
	/** How many pages of results the user has asked for. */
	pages = 1;
	#words = '';
	#prefix = '';
	#abort: AbortController | null = null;
	#timer: ReturnType<typeof setTimeout> | undefined;

	/** Searches for other words after a pause in typing. Empty words end the search. */
	start(words: string, prefix: string): void {
		if (words === this.#words && prefix === this.#prefix) return;
		this.stop();
		if (words !== this.#words) this.pages = 1;
		this.#words = words;
		this.#prefix = prefix;
		this.found = this.error = null;
		this.running = words !== '';
		if (this.running) this.#timer = setTimeout(() => void this.repeat(), PAUSE_MS);
	}

	/** Runs the search again. The old results stay until the new ones arrive. */
	repeat(): Promise<void> {
		return this.#read({ files: [], prefixes: [], next: null }, this.pages);
	}

	async readMore(): Promise<void> {
		if (!this.found?.next) return;
		this.pages += 1;
		await this.#read(this.found, 1);
	}

	stop(): void {
		clearTimeout(this.#timer);
		this.#abort?.abort();
	}

	async #read(before: Found, pages: number, skipped = 0): Promise<void> {
		if (this.#words === '') return;
		this.stop();
		const { signal } = (this.#abort = new AbortController());
		this.running = true;
		this.error = null;
		try {
			const page = await api.browse.search({ q: this.#words, prefix: this.#prefix, after: before.next, limit: PAGE }, signal);
			if (signal.aborted) return;
			const found = { files: [...before.files, ...page.files], prefixes: [...before.prefixes, ...(page.prefixes ?? [])], next: page.next ?? null };
			const hidden = page.files.filter(({ name }) => !settings.shows(name, this.#prefix));
			const isMostlyHidden = hidden.length > page.files.length / 2;
			if (isMostlyHidden && skipped < MAX_SKIPPED_PAGES && found.next) return this.#read(found, pages, skipped + 1);
			if (pages > 1 && found.next) return this.#read(found, pages - 1);
			this.found = found;
		} catch (error) {
			if (signal.aborted) return;
			this.error = explain(error);
		}
		this.running = false;
	}
}
