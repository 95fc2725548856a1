/** Keys and links that may be managed, read page after page. */
import { api, type KeyInfo } from '$lib/api';
import { explain } from './explain';

/** Ids begin with what they are for, and are listed in order: after this come the keys, before it what may be thousands of links. */
const LAST_LINK = `KL${'Z'.repeat(18)}`;
/** More are not read unless somebody asks for them. */
const MOST_PAGES = 10;
/** Pages are shown as they come, but not sorted anew for each. */
const SHOW_MS = 250;

export class KeyList {
	items = $state.raw<KeyInfo[]>([]);
	loading = $state(true);
	error = $state<string | null>(null);
	/** There are more than were read. */
	more = $state(false);
	filter = $state('');

	/** The newest first. */
	readonly rows = $derived.by(() => {
		const wanted = this.filter.trim().toLowerCase();
		const matches = (key: KeyInfo) => [key.name, key.user ?? '', key.id, ...key.grants.map(({ on }) => on)].some((text) => text.toLowerCase().includes(wanted));
		const found = wanted === '' ? [...this.items] : this.items.filter(matches);
		return found.sort((a, b) => (a.created_at < b.created_at ? 1 : a.created_at > b.created_at ? -1 : 0));
	});
	readonly #names = $derived(new Map(this.items.map(({ id, name }) => [id, name])));
	#abort: AbortController | null = null;
	/** Where the next page begins. */
	#after: string | null = LAST_LINK;
	/** The keys are read, and the links are next. */
	#links = false;

	/** `includes` chooses the keys that belong in the list. */
	constructor(private readonly includes: (key: KeyInfo) => boolean = () => true) {}

	/** The name of the user or key that made a key. */
	maker({ made_by, user }: KeyInfo): string {
		if (user) return user;
		return made_by === 'root' ? 'the administrator' : this.#names.get(made_by) || made_by;
	}

	/** Reads all anew: keys, then links. */
	load(): Promise<void> {
		[this.#after, this.#links] = [LAST_LINK, false];
		return this.#read([]);
	}

	/** Reads on where that ended. */
	readMore(): Promise<void> {
		return this.#read([...this.items]);
	}

	async #read(found: KeyInfo[]): Promise<void> {
		this.#abort?.abort();
		const abort = new AbortController();
		this.#abort = abort;
		this.loading = true;
		try {
			let shown = 0;
			this.more = true;
			for (let page = 0; page < MOST_PAGES && this.more; page += 1) {
				const { keys, next } = await api.access.keys(this.#after, abort.signal);
				for (const key of keys.filter(this.includes)) if (!this.#links || key.id <= LAST_LINK) found.push(key);
				this.#after = next ?? null;
				if (this.#links) this.more = this.#after !== null && this.#after <= LAST_LINK;
				else this.#links = this.#after === null;
				if (Date.now() - shown > SHOW_MS) {
					shown = Date.now();
					this.items = found.slice();
				}
			}
			this.items = found;
			this.error = null;
		} catch (error) {
			if (abort.signal.aborted) return;
			this.error = explain(error);
		}
		this.loading = false;
	}

	async revoke(key: KeyInfo): Promise<void> {
		await api.access.revoke(key.id);
		this.items = this.items.filter(({ id }) => id !== key.id);
	}

	stop(): void {
		this.#abort?.abort();
	}
}
