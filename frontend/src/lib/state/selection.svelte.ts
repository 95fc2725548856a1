/** The rows of a folder that the user has selected. */
import type { Folder } from './folder.svelte';

const NOTHING: ReadonlySet<string> = new Set();

export class Selection {
	#names = $state.raw(NOTHING);
	/** The row from which a click with Shift extends the selection. */
	#anchor: string | null = null;

	/** The selected rows that still exist, in the folder's order. */
	readonly rows = $derived.by(() => (this.#names.size === 0 ? [] : this.folder.rows.filter((row) => this.#names.has(row.name))));
	readonly names = $derived(this.rows.map((row) => row.name));
	readonly isAll = $derived.by(() => this.rows.length > 0 && this.rows.length === this.folder.rows.length);

	constructor(readonly folder: Folder) {}

	has(name: string): boolean {
		return this.#names.has(name);
	}

	/** Selects or deselects a row; with `extend`, also all rows back to the one that was clicked before. */
	toggle(name: string, extend = false): void {
		const all = this.folder.rows.map((row) => row.name);
		const [from, to] = [extend && this.#anchor !== null ? all.indexOf(this.#anchor) : -1, all.indexOf(name)];
		const range = from < 0 ? [name] : all.slice(Math.min(from, to), Math.max(from, to) + 1);
		this.#names = changed(this.#names, range, !this.has(name));
		this.#anchor = name;
	}

	selectAll(): void {
		this.#names = changed(NOTHING, this.folder.rows.map((row) => row.name), true);
	}

	clear(): void {
		this.#names = NOTHING;
		this.#anchor = null;
	}

	/** The names that move when a row is dragged: the whole selection, if the row is part of it. */
	draggedWith(name: string): string[] {
		return this.has(name) ? this.names : [name];
	}
}

function changed(before: ReadonlySet<string>, names: string[], selected: boolean): ReadonlySet<string> {
	// eslint-disable-next-line svelte/prefer-svelte-reactivity -- the set is replaced, never mutated after this
	const after = new Set(before);
	for (const name of names) {
		if (selected) after.add(name);
		else after.delete(name);
	}
	return after;
}
