/** Which folders have other members, and which files and folders have a link. */
import { untrack } from 'svelte';
import { api, type FolderAccess, type KeyInfo } from '$lib/api';
import { sharedBy } from '$lib/format/grants';
import { KeyList } from './keys.svelte';
import { Remote } from './remote.svelte';
import { session } from './session.svelte';

/** Each link to a selection takes a request of its own. */
const MOST_SELECTIONS = 20;

export const isOwnLink = (key: KeyInfo): boolean => key.kind === 'link' && (key.user ? key.user === session.user?.name : key.made_by === session.me?.id);

const isActiveLink = ({ kind, expires }: KeyInfo): boolean => kind === 'link' && (!expires || Date.parse(expires) > Date.now());

/** The names that have a link. Selections are looked up only if they can have items in the folder `prefix`. */
async function readLinked(prefix: string, signal: AbortSignal): Promise<ReadonlySet<string>> {
	const links = new KeyList(isActiveLink);
	signal.addEventListener('abort', () => links.stop());
	await links.load();
	const grants = links.items.flatMap((link) => (link.selected ? [] : link.grants));
	const selections = links.rows.filter((link) => link.selected && isOwnLink(link) && prefix.startsWith(sharedBy(link.grants)));
	for (const { id } of selections.slice(0, MOST_SELECTIONS)) grants.push(...(await api.shares.get(id, signal)).grants);
	return new Set(grants.map(({ on }) => on));
}

class Sharing {
	#prefix = '';
	readonly #folders = new Remote(api.sharing.folders);
	readonly #linked = new Remote((signal) => readLinked(this.#prefix, signal));
	readonly #caller = $derived(session.me?.id);
	readonly folders: FolderAccess[] = $derived(this.#folders.value ?? []);

	constructor() {
		session.whenChanged(() => {
			for (const remote of [this.#folders, this.#linked]) {
				remote.stop();
				remote.value = null;
			}
		});
	}

	loadFolders(): void {
		if (session.user || (session.me && session.signedIn && session.operates)) void this.#folders.load();
	}

	/** Reads what the badges in the folder `prefix` show. */
	load(prefix = this.#prefix): void {
		this.#prefix = prefix;
		this.loadFolders();
		if (session.me && session.shares) void this.#linked.load();
	}

	/** For `$effect`: loads once the caller is known, and again for another caller. */
	follow(prefix: string): void {
		if (this.#caller) untrack(() => this.load(prefix));
	}

	/** The other users of a folder that is itself shared. Empty for a folder that only lies in a shared one. */
	othersIn(name: string): string[] {
		const members = this.folders.find(({ folder }) => folder === name)?.members ?? [];
		if (!members.some(({ role, through }) => through === name && role !== 'home')) return [];
		const users = members.filter(({ through }) => through !== '/').map(({ user }) => user);
		return users.filter((user, index) => user !== session.user?.name && users.indexOf(user) === index);
	}

	hasLink(name: string): boolean {
		return !!this.#linked.value?.has(name);
	}
}

export const sharing = new Sharing();
