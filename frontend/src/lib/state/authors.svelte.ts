/** Names for the callers that wrote or deleted versions. */
import { SvelteMap } from 'svelte/reactivity';
import { api } from '$lib/api';
import { visible } from '$lib/format/names';
import { session } from './session.svelte';

/** Lookups for one list. Further keys are shown by their ids. */
const MOST_LOOKUPS = 10;

class Authors {
	/** By key id; empty if the key has no name, is revoked, or is not one that the user manages. */
	readonly #names = new SvelteMap<string, string>();

	constructor() {
		session.whenChanged(() => this.#names.clear());
	}

	/** Looks up the names of these callers' keys, if the user may list keys. */
	async learn(callers: (string | null | undefined)[]): Promise<void> {
		if (!session.managesKeys) return;
		let lookups = 0;
		for (const id of callers) {
			if (!id || id === 'root' || id === 'anyone' || this.#names.has(id)) continue;
			if ((lookups += 1) > MOST_LOOKUPS) return;
			try {
				this.#names.set(id, (await api.access.find(id))?.name ?? '');
			} catch {
				// The id identifies the key too, and the next list tries again.
				return;
			}
		}
	}

	/** ` by Anna's phone`, with its leading space. It is empty for an unknown caller, and for the API token's own writes. */
	by(id: string | null | undefined): string {
		if (!id) return '';
		if (id === session.me?.id) return id === 'root' ? '' : ' by you';
		if (id === 'root') return ' by the administrator';
		return ` by ${id === 'anyone' ? 'a visitor' : visible(this.#names.get(id) || `key ${id}`)}`;
	}
}

export const authors = new Authors();
