/**
 * Files and folders deleted or replaced from this tab, for as long as they can come back.
 *
 * The version is gone, its chunks stay for the collector's grace. Bringing it back is a copy of what its CID
 * names, which the node makes: no byte comes here, and nothing that was written meanwhile is overwritten.
 */
import { api, ApiError } from '$lib/api';
import { isFolder } from '$lib/format/names';
import { settings } from './settings.svelte';
import { load, save } from './stored';

/** What a file was. The marker of a folder has no bytes, and comes back as a folder. */
export interface Earlier {
	name: string;
	cid: string;
	size: number;
	contentType: string | null;
	attributes?: Record<string, string> | null | undefined;
}

export interface Gone extends Earlier {
	at: number;
	/** The version that replaced it; absent where it was deleted. */
	by?: string | undefined;
	/** Of a folder: all that it held. */
	below?: Earlier[];
}

/** `GC_GRACE_SECS` by default; the nodes may keep chunks for longer. */
const GRACE_MS = 3_600_000;
const MOST_KEPT = 200;
/** What folders held beyond this is forgotten with the page: browsers store little. */
const MOST_STORED = 5_000;

/** What was to come back has no chunks any more. */
class Collected extends Error {}

/** Writes what a version had anew, over the version `over` and no other, or else where there is no file. */
export async function bringBack({ name, cid, contentType, attributes }: Omit<Earlier, 'size'>, over?: string): Promise<void> {
	const described = attributes && Object.keys(attributes).length > 0 ? { attributes } : {};
	try {
		if (isFolder(name)) await api.folders.make(name, attributes ?? {});
		else await api.copy({ cid, ...(contentType ? { content_type: contentType } : {}), ...described }, name, settings.durability, over);
	} catch (error) {
		if (!(error instanceof ApiError)) throw error;
		if (error.status === 412) {
			if (isFolder(name)) return;
			throw new Error(over ? 'it was changed or deleted in the meantime' : 'there is a new file of that name already', { cause: error });
		}
		if (error.status === 404) throw new Collected('its chunks were garbage collected, so it cannot be restored', { cause: error });
		throw error;
	}
}

class Trash {
	items = $state.raw<Gone[]>(load('session', 'trash', (v) => (Array.isArray(v) ? (v as Gone[]) : null)) ?? []);

	/** Deletes a file, unless it was written anew since it was seen. */
	async remove(file: Earlier & { etag: string }): Promise<Gone> {
		await api.remove(file.name, { etag: file.etag });
		return this.#add(file);
	}

	/** Notes what a file was before the version `by` was written over it. */
	replaced(file: Earlier, by: string): Gone {
		return this.#add(file, { by });
	}

	/** Notes what a folder held that was deleted. */
	emptied(name: string, below: Earlier[]): Gone {
		const size = below.reduce((sum, file) => sum + file.size, 0);
		return this.#add({ name, cid: '', size, contentType: null }, { below });
	}

	/** Whether this says that what was to come back is gone for good. */
	lost(error: unknown): boolean {
		return error instanceof Collected;
	}

	forget(items: Gone[]): void {
		this.#keep(this.items.filter((item) => !items.includes(item)));
	}

	#add({ name, cid, size, contentType, attributes }: Earlier, more: Pick<Gone, 'by' | 'below'> = {}): Gone {
		const item = { name, cid, size, contentType, attributes, at: Date.now(), ...more };
		this.#keep([item, ...this.items]);
		return item;
	}

	#keep(items: Gone[]): void {
		const now = Date.now();
		this.items = items.filter((item) => now - item.at < GRACE_MS).slice(0, MOST_KEPT);
		let room = MOST_STORED;
		save('session', 'trash', this.items.filter((item) => (room -= item.below?.length ?? 0) >= 0));
	}
}

export const trash = new Trash();
