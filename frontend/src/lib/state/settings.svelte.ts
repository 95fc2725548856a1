/** What a person set for this browser. */
import type { Durability } from '$lib/api';
import type { Units } from '$lib/format/format';
import { isSystemFile } from '$lib/format/system-files';
import { load, save } from './stored';

export type Theme = 'system' | 'light' | 'dark';
export type Layout = 'list' | 'grid';
export type SortKey = 'name' | 'size' | 'modified' | 'type';

/** For how many folders the chosen layout is remembered. */
const MAX_LAYOUTS = 100;

const pick =
	<T extends string>(...words: T[]) =>
	(value: unknown): T | null =>
		words.includes(value as T) ? (value as T) : null;

class Settings {
	#theme = $state<Theme>(load('local', 'theme', pick('system', 'light', 'dark')) ?? 'system');
	#units = $state<Units>(load('local', 'units', pick('binary', 'decimal')) ?? 'binary');
	#durability = $state<Durability>(load('local', 'durability', pick('fast', 'quorum', 'all')) ?? 'quorum');
	#sort = $state<SortKey>(load('local', 'sort', pick('name', 'size', 'modified', 'type')) ?? 'name');
	#descending = $state(load('local', 'descending', (value) => value === true) ?? false);
	#showsDetails = $state(load('local', 'details', (value) => value === true) ?? false);
	#showsSystemFiles = $state(load('local', 'systemFiles', (value) => value === true) ?? false);
	#layouts = $state.raw(load('local', 'layouts', (value) => (Array.isArray(value) && value.every(Array.isArray) ? (value as [string, Layout][]) : null)) ?? []);

	get theme(): Theme {
		return this.#theme;
	}
	set theme(value: Theme) {
		this.#theme = value;
		save('local', 'theme', value);
		this.apply();
	}

	get units(): Units {
		return this.#units;
	}
	set units(value: Units) {
		this.#units = value;
		save('local', 'units', value);
	}

	/** What uploads, copies and renames from this browser ask for. */
	get durability(): Durability {
		return this.#durability;
	}
	set durability(value: Durability) {
		this.#durability = value;
		save('local', 'durability', value);
	}

	/** What folders are sorted by. */
	get sort(): SortKey {
		return this.#sort;
	}
	get descending(): boolean {
		return this.#descending;
	}

	/** Sorts by `key`. By default the same key reverses the order, and the newest and the largest come first. */
	sortBy(key: SortKey, descending = key === this.#sort ? !this.#descending : key === 'size' || key === 'modified'): void {
		this.#descending = descending;
		this.#sort = key;
		save('local', 'sort', key);
		save('local', 'descending', this.#descending);
	}

	/** Whether a file's page shows its technical details. */
	get showsDetails(): boolean {
		return this.#showsDetails;
	}
	set showsDetails(value: boolean) {
		this.#showsDetails = value;
		save('local', 'details', value || null);
	}

	get showsSystemFiles(): boolean {
		return this.#showsSystemFiles;
	}
	set showsSystemFiles(value: boolean) {
		this.#showsSystemFiles = value;
		save('local', 'systemFiles', value || null);
	}

	/** Whether lists show a name. Work on a whole folder never depends on this. */
	shows(name: string, openFolder = ''): boolean {
		return this.#showsSystemFiles || !isSystemFile(name, openFolder);
	}

	/** The layout that was chosen for a folder, if any. */
	layoutOf(prefix: string): Layout | undefined {
		return this.#layouts.find(([other]) => other === prefix)?.[1];
	}

	setLayout(prefix: string, layout: Layout): void {
		this.#layouts = [[prefix, layout], ...this.#layouts.filter(([other]) => other !== prefix).slice(0, MAX_LAYOUTS - 1)];
		save('local', 'layouts', this.#layouts);
	}

	/** Hands the theme to the style sheet. */
	apply(): void {
		document.documentElement.dataset.theme = this.#theme;
	}
}

export const settings = new Settings();
