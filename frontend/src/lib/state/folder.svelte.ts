/** One folder's contents, read page by page and sorted here, or the results of a search in it. */
import { api, type FileEntry } from '$lib/api';
import { fileType } from '$lib/format/file-type';
import { modified } from '$lib/format/meta';
import { isVisual, kindOf } from '$lib/format/kind';
import { base, folded, folder as parentOf, isFolder, NAMES } from '$lib/format/names';
import { isSystemFile } from '$lib/format/system-files';
import { explain } from './explain';
import { Search } from './search.svelte';
import { settings, type Layout, type SortKey } from './settings.svelte';
import { Sums, type Sum } from './sums.svelte';

/** `parent` is the subfolder in which a search found the name; otherwise it is empty. */
export type Row = { name: string; label: string; parent: string } & ({ kind: 'folder'; sum: Sum | undefined } | { kind: 'file'; file: FileEntry });

const PAGE = 1_000;
/** The layout is chosen from the first files, so that it does not change while further pages load. */
const SAMPLE = 200;
const MIN_PHOTOS_FOR_GRID = 4;

export class Folder {
	files = $state.raw<FileEntry[]>([]);
	prefixes = $state.raw<string[]>([]);
	/** Folders that no listing has, but that the key may enter. */
	unlisted = $state.raw<string[]>([]);
	loading = $state(true);
	error = $state<string | null>(null);
	#filter = $state('');
	#searchesSubfolders = $state(true);
	#searchesEverywhere = $state(false);

	readonly search = new Search();
	readonly #words = $derived(folded(this.#filter).split(/[\s/]+/).filter((word) => word !== ''));
	readonly isFiltered = $derived(this.#words.length > 0);
	readonly isEmpty = $derived(this.files.length + this.prefixes.length === 0);
	readonly #allRows = $derived.by(() => this.#arrange());
	readonly #ordinaryRows = $derived.by(() => this.#allRows.filter(({ name }) => !isSystemFile(name, this.prefix)));
	readonly rows = $derived(settings.showsSystemFiles ? this.#allRows : this.#ordinaryRows);
	readonly systemFileCount = $derived(this.#allRows.length - this.#ordinaryRows.length);
	/** As the user chose it for this folder, or else a grid if the folder is mostly photos. */
	readonly layout: Layout = $derived.by(() => {
		const sample = this.files.filter(({ name }) => !isSystemFile(name, this.prefix)).slice(0, SAMPLE);
		const photos = sample.filter((file) => isVisual(kindOf(file.name, file.content_type))).length;
		return settings.layoutOf(this.prefix) ?? (photos >= MIN_PHOTOS_FOR_GRID && photos > sample.length / 2 ? 'grid' : 'list');
	});
	readonly #sums: Sums;
	#abort: AbortController | null = null;

	constructor(readonly prefix: string) {
		this.#sums = new Sums(prefix);
	}

	/** The text in the search box. */
	get filter(): string {
		return this.#filter;
	}
	set filter(text: string) {
		this.#filter = text;
		this.#startSearch();
	}

	get searchesSubfolders(): boolean {
		return this.#searchesSubfolders;
	}
	set searchesSubfolders(value: boolean) {
		this.#searchesSubfolders = value;
		this.#startSearch();
	}

	/** Whether a search covers all that the user may read, and not only the subfolders. */
	get searchesEverywhere(): boolean {
		return this.#searchesEverywhere;
	}
	set searchesEverywhere(value: boolean) {
		this.#searchesEverywhere = value;
		this.#startSearch();
	}

	#startSearch(): void {
		this.search.start(this.isFiltered && this.#searchesSubfolders ? this.#filter.trim() : '', this.#searchesEverywhere ? '' : this.prefix);
	}

	/** The matches in the folder itself are shown at once, until the node has searched the subfolders. */
	#arrange(): Row[] {
		const words = this.#words;
		const matches = (name: string) => words.every((word) => folded(name.slice(this.prefix.length)).includes(word));
		const { files, prefixes } = this.search.found ?? {
			files: this.files.filter((file) => matches(file.name)),
			prefixes: [...this.prefixes, ...this.unlisted.filter((name) => !this.prefixes.includes(name))].filter(matches)
		};
		const isInFullPaths = this.#searchesEverywhere && this.search.found !== null;
		const place = (name: string) => ({ name, label: base(name).replace(/\/$/, ''), parent: parentOf(name).slice(isInFullPaths ? 0 : this.prefix.length) });
		return [
			...sorted(prefixes.map((name) => ({ kind: 'folder', ...place(name), sum: this.#sums.of.get(name) }))),
			...sorted(files.map((file) => ({ kind: 'file', ...place(file.name), file })))
		];
	}

	/** Reads the folder and the search results anew, after the user has changed something. */
	async refresh(): Promise<void> {
		await Promise.all([this.load(), this.search.repeat()]);
	}

	/** Reads the folder anew. What is shown stays until there is something else to show. */
	async load(): Promise<void> {
		this.#abort?.abort();
		const abort = new AbortController();
		this.#abort = abort;
		const first = this.loading || (this.isEmpty && this.error !== null);
		this.loading = first;
		const [files, prefixes]: [FileEntry[], string[]] = [[], []];
		let after: string | null = null;
		let shown = 0;
		try {
			do {
				const page: Awaited<ReturnType<typeof api.list>> = await api.list(
					{ prefix: this.prefix, after, limit: PAGE, delimiter: '/' },
					abort.signal
				);
				// Markers of folders are no files: a folder is listed as such.
				for (const file of page.files) if (!isFolder(file.name)) files.push(file);
				for (const prefix of page.prefixes ?? []) prefixes.push(prefix);
				after = page.next ?? null;
				// Showing sorts all rows. Doing so only when they have doubled costs no more than sorting twice.
				if (first && after !== null && files.length + prefixes.length >= 2 * shown) {
					shown = files.length + prefixes.length;
					this.files = files.slice();
					this.prefixes = prefixes.slice();
				}
			} while (after !== null);
			this.files = files;
			this.prefixes = prefixes;
			this.error = null;
			if (prefixes.length > 0) void this.#sums.read();
		} catch (error) {
			if (abort.signal.aborted) return;
			this.error = explain(error);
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
		this.search.stop();
		this.#abort?.abort();
		this.#abort = null;
	}
}

/** Sorts rows in the order that the user chose. Rows that are equal in it stay in the node's order. */
function sorted(rows: Row[]): Row[] {
	const { sort, descending } = settings;
	const keyed = rows.map((row) => ({ row, key: sortValue(row, sort) }));
	const sign = descending ? -1 : 1;
	keyed.sort((a, b) => sign * (typeof a.key === 'number' ? a.key - Number(b.key) : NAMES.compare(a.key, String(b.key))));
	return keyed.map(({ row }) => row);
}

function sortValue(row: Row, key: SortKey): string | number {
	if (key === 'name') return row.label;
	if (row.kind === 'file') return key === 'size' ? row.file.size : key === 'type' ? fileType(row.name, row.file.content_type).label : modified(row.file);
	return (key === 'size' ? row.sum?.size : key === 'modified' ? row.sum?.newest : 0) ?? Number.MIN_SAFE_INTEGER;
}
