/** What is in folders that are to be deleted: read while the question is asked, so that it says how much, and can be undone. */
import { api } from '$lib/api';
import { isFolder } from '$lib/format/names';
import { isSystemFile } from '$lib/format/system-files';
import type { Deleted } from './undo';

/** The most files that "Undo" brings back. */
export const MOST_LISTED = 100_000;
const PAGE = 1_000;

export class Below {
	/** Files, without the markers of folders. */
	count = $state(0);
	systemFileCount = $state(0);
	bytes = $state(0);
	/** `more`: there are more than can be brought back. */
	state = $state<'reading' | 'whole' | 'more' | 'failed'>('reading');
	readonly lists = new Map<string, Deleted[]>();
	/** From before the count. The delete leaves what has changed since. */
	cursor: string | undefined;
	#abort = new AbortController();

	constructor(readonly folders: string[]) {}

	async read(): Promise<void> {
		try {
			this.cursor = await api.cursor(this.#abort.signal);
			for (const prefix of this.folders) {
				const list: Deleted[] = [];
				this.lists.set(prefix, list);
				let after: string | null = null;
				do {
					const page: Awaited<ReturnType<typeof api.list>> = await api.list({ prefix, after, limit: PAGE }, this.#abort.signal);
					for (const { name, cid, etag, size, content_type, attributes, created_at } of page.files) {
						list.push({ name, cid, etag, content_type, attributes, created_at });
						if (isFolder(name)) continue;
						this.count += 1;
						if (isSystemFile(name, prefix)) this.systemFileCount += 1;
						this.bytes += size;
					}
					after = page.next ?? null;
					if (this.count > MOST_LISTED) {
						this.state = 'more';
						return;
					}
				} while (after !== null);
			}
			this.state = 'whole';
		} catch {
			this.state = 'failed';
		}
	}

	stop(): void {
		this.#abort.abort();
	}
}
