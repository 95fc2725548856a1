/** What folders may hold, as far as this page has asked. */
import { api } from '$lib/api';
import type { Quota } from '$lib/api';

class KnownQuotas {
	items = $state.raw<Quota[]>([]);

	/** Those that a file in this folder counts for, the outermost first. */
	above(folder: string): Quota[] {
		return this.items.filter((quota) => folder.startsWith(quota.folder));
	}

	async load(): Promise<void> {
		try {
			this.items = await api.quotas.list();
		} catch {
			// They are only shown: the node holds to them, and says so where something is too large.
		}
	}

	/** Sets how many bytes a folder may hold; null: as many as there is room for. */
	async set(folder: string, bytes: number | null, force?: true): Promise<void> {
		await (bytes === null ? api.quotas.clear(folder) : api.quotas.set(folder, bytes, force));
		await this.load();
	}
}

export const quotas = new KnownQuotas();
