/** A search of all names below a folder, which the node runs. */
import { api, type FileEntry } from '$lib/api';
import { explain } from './explain';

/** The search starts once typing has paused for this long. */
const PAUSE_MS = 200;
const PAGE = 500;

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
	#words = '';
	#prefix = '';
	#abort: AbortController | null = null;
	#timer: ReturnType<typeof setTimeout> | undefined;

	/** Searches for other words after a pause in typing. Empty words end the search. */
	start(words: string, prefix: string): void {
		if (words === this.#words && prefix === this.#prefix) return;
		this.stop();
		this.#words = words;
		this.#prefix = prefix;
		this.found = this.error = null;
		this.running = words !== '';
		if (this.running) this.#timer = setTimeout(() => void this.repeat(), PAUSE_MS);
	}

	/** Runs the search again. The old results stay until the new ones arrive. */
	repeat(): Promise<void> {
		return this.#read({ files: [], prefixes: [], next: null });
	}

	async readMore(): Promise<void> {
		if (this.found?.next) await this.#read(this.found);
	}

	stop(): void {
		clearTimeout(this.#timer);
		this.#abort?.abort();
	}

	async #read(before: Found): Promise<void> {
		if (this.#words === '') return;
		this.stop();
		const { signal } = (this.#abort = new AbortController());
		this.running = true;
		this.error = null;
		try {
			const page = await api.browse.search({ q: this.#words, prefix: this.#prefix, after: before.next, limit: PAGE }, signal);
			if (signal.aborted) return;
			this.found = { files: [...before.files, ...page.files], prefixes: [...before.prefixes, ...(page.prefixes ?? [])], next: page.next ?? null };
		} catch (error) {
			if (signal.aborted) return;
			this.error = explain(error);
		}
		this.running = false;
	}
}
