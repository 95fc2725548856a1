/** The activity log as it is shown. Events have only key ids and halves of moves, so the rest is looked up for the lines in sight. */
import { SvelteMap } from 'svelte/reactivity';
import { api, ApiError } from '$lib/api';
import { isDeletedWith, toLines, withBursts, type Line } from '$lib/format/log';
import { activity, type Entry, type Write } from './activity.svelte';
import { authors } from './authors.svelte';
import { session } from './session.svelte';

/** How many of a name's versions are searched for a deletion. */
const VERSIONS = 20;

/** The new name, if this deletion was a move. */
async function movedTo({ name, createdAt }: Write): Promise<string | undefined> {
	try {
		const { versions } = await api.history.versions(name, null, VERSIONS);
		return versions.find((version) => version.name === name && version.ended?.at === createdAt)?.ended?.moved_to ?? undefined;
	} catch (error) {
		// A purge has removed the versions.
		if (error instanceof ApiError && error.status === 404) return undefined;
		throw error;
	}
}

class Log {
	/** By key id. */
	readonly #devices = new SvelteMap<string, string>();
	/** By the entry's id. */
	readonly #moves = new SvelteMap<number, string>();
	/** The key ids and entry ids that are looked up already. */
	readonly #asked = new Set<string | number>();
	readonly lines = $derived(toLines(activity.entries, (caller) => this.#authorOf(caller), this.#moves));

	constructor() {
		session.whenChanged(() => {
			for (const known of [this.#devices, this.#moves, this.#asked]) known.clear();
		});
	}

	withBursts(lines: Line[]): Line[] {
		return withBursts(lines, (caller) => this.#authorOf(caller));
	}

	/** Looks up what the line of an entry lacks. */
	complete(entry: Entry): void {
		if (!session.seesHistory) return;
		this.learnCaller((entry.write ?? entry.burst)?.caller);
		if (!entry.write?.isDeletion) return;
		// The line of a moved folder replaces those of its files, and may be out of sight.
		const folders = activity.entries.filter((other) => isDeletedWith(entry, other));
		for (const { id, write: deletion } of [entry, ...folders]) {
			if (deletion) this.#once(id, () => this.#learnMove(id, deletion));
		}
	}

	learnCaller(caller: Write['caller']): void {
		if (caller && caller !== 'root' && caller !== 'anyone') this.#once(caller, () => this.#learnKey(caller));
	}

	/** A lookup that fails is repeated when its line comes into sight again. */
	#once(subject: string | number, lookUp: () => Promise<void>): void {
		if (this.#asked.has(subject)) return;
		this.#asked.add(subject);
		lookUp().catch(() => this.#asked.delete(subject));
	}

	async #learnKey(caller: string): Promise<void> {
		await authors.learn([caller]);
		if (authors.nameOf(caller) === undefined) throw new Error('the name is not known yet');
		const key = session.operates ? await api.access.find(caller) : undefined;
		if (key?.user && key.kind === 'key' && key.name) this.#devices.set(caller, key.name);
	}

	async #learnMove(id: number, write: Write): Promise<void> {
		const name = await movedTo(write);
		if (name !== undefined) this.#moves.set(id, name);
	}

	#authorOf(caller: string): string {
		if (caller === 'anyone') return 'A visitor';
		const name = authors.nameOf(caller);
		if (name === undefined) return '';
		const device = this.#devices.get(caller);
		return device ? `${name} (${device})` : name || 'An unnamed key';
	}
}

export const log = new Log();
