/** Names for the callers that wrote or deleted versions. */
import { SvelteMap } from 'svelte/reactivity';
import { api } from '$lib/api';
import { visible } from '$lib/format/names';
import { session } from './session.svelte';

/** The API's limit. */
const IDS_PER_REQUEST = 100;

const distinctKeys = (callers: (string | null | undefined)[]): string[] =>
	[...new Set(callers)].filter((id): id is string => !!id && id !== 'root' && id !== 'anyone');

class Authors {
	/** By key id; empty if the key has no name. */
	readonly #names = new SvelteMap<string, string>();

	constructor() {
		session.whenChanged(() => this.#names.clear());
	}

	/** Looks up the names of these callers. */
	async learn(callers: (string | null | undefined)[]): Promise<void> {
		const unknown = distinctKeys(callers).filter((id) => !this.#names.has(id));
		while (unknown.length > 0) {
			const ids = unknown.splice(0, IDS_PER_REQUEST);
			try {
				const names = await api.access.authors(ids);
				for (const id of ids) this.#names.set(id, names[id] ?? '');
			} catch {
				// The next list tries again.
				return;
			}
		}
	}

	/** Empty for a key without a name, and undefined until it has been looked up. */
	nameOf(id: string): string | undefined {
		return this.#names.get(id);
	}

	/** Callers by what they are called, so that a person's devices are one entry. */
	grouped(callers: Iterable<string>): { label: string; ids: string[] }[] {
		const labelOf = (id: string): string => (id === 'root' ? 'the API token' : id === 'anyone' ? 'visitors' : this.#names.get(id) || `key ${id}`);
		const all = [...callers];
		return [...new Set(all.map(labelOf))].map((label) => ({ label: visible(label), ids: all.filter((id) => labelOf(id) === label) }));
	}

	/** ` by Anna`, with its leading space. It is empty for an unknown caller, and for the API token's own writes. */
	by(id: string | null | undefined): string {
		if (!id) return '';
		if (id === session.me?.id) return id === 'root' ? '' : ' by you';
		if (id === 'root') return ' by the administrator';
		if (id === 'anyone') return ' by a visitor';
		const name = this.#names.get(id);
		return name === undefined ? '' : ` by ${visible(name) || `key ${id}`}`;
	}
}

export const authors = new Authors();
