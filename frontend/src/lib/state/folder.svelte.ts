/** One folder's files, page after page, sorted and filtered here. */
import { api, type FileEntry } from '$lib/api';
import { base, isFolder } from '$lib/format/names';
import { Sums, type Sum } from './sums.svelte';

export type SortKey = 'name' | 'size' | 'created_at' | 'type';

export type Row =
	| { kind: 'folder'; name: string; label: string; sum: Sum | undefined }
	| { kind: 'file'; name: string; label: string; file: FileEntry };

const PAGE = 1_000;
/** Pages are shown as they come, but not sorted anew for each. */
const SHOW_MS = 250;

export class Folder {
	files = $state.raw<FileEntry[]>([]);
	prefixes = $state.raw<string[]>([]);
	/** Folders that no listing has, and that one may go into all the same. */
	unlisted = $state.raw<string[]>([]);
	loading = $state(true);
	error = $state<string | null>(null);
	filter = $state('');
	sort = $state<SortKey>('name');
	descending = $state(false);
	/** All names below, without folders. */
	flat = $state(false);

	readonly rows = $derived.by(() => this.#arrange());
	readonly #sums: Sums;
	#abort: AbortController | null = null;

	constructor(readonly prefix: string) {
		this.#sums = new Sums(prefix);
	}

	#arrange(): Row[] {
		const wanted = this.filter.trim().toLowerCase();
		const label = (name: string) => (this.flat ? name.slice(this.prefix.length) : base(name));
		const matches = (name: string) => wanted === '' || name.slice(this.prefix.length).toLowerCase().includes(wanted);
		const hidden = this.flat ? [] : this.unlisted.filter((name) => !this.prefixes.includes(name));
		const folders: Row[] = [...this.prefixes, ...hidden]
			.filter(matches)
			.map((name) => ({ kind: 'folder', name, label: base(name).replace(/\/$/, ''), sum: this.#sums.of.get(name) }));
		const files = this.files
			.filter((f) => matches(f.name))
			.map((file): Row & { kind: 'file' } => ({ kind: 'file', name: file.name, label: label(file.name), file }));
		const key = this.sort;
		if (key === 'size' || key === 'created_at') {
			const of = (row: Row) => (row.kind === 'folder' ? ((key === 'size' ? row.sum?.size : row.sum && Date.parse(row.sum.newest)) ?? -1) : 0);
			folders.sort((a, b) => of(a) - of(b));
		}
		if (key !== 'name') {
			const of = (row: { file: FileEntry }) =>
				key === 'size' ? row.file.size : key === 'type' ? (row.file.content_type ?? '') : row.file.created_at;
			files.sort((a, b) => {
				const [x, y] = [of(a), of(b)];
				return x < y ? -1 : x > y ? 1 : 0;
			});
		}
		if (this.descending) {
			files.reverse();
			if (key !== 'type') folders.reverse();
		}
		return [...folders, ...files];
	}

	sortBy(key: SortKey): void {
		if (this.sort === key) this.descending = !this.descending;
		else {
			this.sort = key;
			// The newest and the greatest are what one looks for.
			this.descending = key === 'size' || key === 'created_at';
		}
	}

	/** Shows nothing of what was read before, and reads it anew. */
	reload(): void {
		this.files = [];
		this.prefixes = [];
		void this.load();
	}

	/** Reads the folder anew. What is shown stays until there is something else to show. */
	async load(): Promise<void> {
		this.#abort?.abort();
		const abort = new AbortController();
		this.#abort = abort;
		const first = this.files.length === 0 && this.prefixes.length === 0;
		this.loading = first;
		const [files, prefixes]: [FileEntry[], string[]] = [[], []];
		let after: string | null = null;
		let shown = 0;
		try {
			do {
				const page: Awaited<ReturnType<typeof api.list>> = await api.list(
					{ prefix: this.prefix, after, limit: PAGE, ...(this.flat ? {} : { delimiter: '/' }) },
					abort.signal
				);
				// Markers of folders are no files: a folder is listed as such.
				for (const file of page.files) if (!isFolder(file.name)) files.push(file);
				for (const prefix of page.prefixes ?? []) prefixes.push(prefix);
				after = page.next ?? null;
				if (first && after !== null && Date.now() - shown > SHOW_MS) {
					shown = Date.now();
					this.files = files.slice();
					this.prefixes = prefixes.slice();
				}
			} while (after !== null);
			this.files = files;
			this.prefixes = prefixes;
			this.error = null;
			if (!this.flat && prefixes.length > 0) void this.#sums.read();
		} catch (error) {
			if (abort.signal.aborted) return;
			this.error = error instanceof Error ? error.message : String(error);
		}
		if (this.#abort === abort) {
			this.#abort = null;
			this.loading = false;
		}
	}

	/** Whether reading it anew is cheap and not already under way. */
	get idle(): boolean {
		return this.#abort === null && this.files.length + this.prefixes.length < PAGE;
	}

	stop(): void {
		this.#sums.stop();
		this.#abort?.abort();
		this.#abort = null;
	}
}
