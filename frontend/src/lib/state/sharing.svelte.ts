/** Which folders have other members, and which files and folders have a link. */
import { untrack } from 'svelte';
import { api, type FolderAccess, type KeyInfo } from '$lib/api';
import { Remote } from './remote.svelte';
import { session } from './session.svelte';

export const isOwnLink = (key: KeyInfo): boolean => key.kind === 'link' && (key.user ? key.user === session.user?.name : key.made_by === session.me?.id);

class Sharing {
	#prefix = '';
	readonly #folders = new Remote(api.sharing.folders);
	readonly #linked = new Remote((signal) => api.shares.linkedNames(this.#prefix, signal));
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
		if (session.me && (session.shares || session.writes)) void this.#linked.load();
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
