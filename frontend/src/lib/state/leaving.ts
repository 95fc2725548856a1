/** What moves and deletes have in common: a name that is given up ends its links, and may leave its folder empty. */
import { api, ApiError } from '$lib/api';
import { commonFolder, crumbs, folder } from '$lib/format/names';
import { exists } from './existing';
import { listNames, questions } from './questions.svelte';
import { session } from './session.svelte';
import { toasts } from './toasts.svelte';
import { inTurns } from './turns';

const ENDS = (subject: string): string => `Share links to ${subject} stop working, also if you undo this.`;
const SHOWS_OTHER = (subject: string): string => `Share links to ${subject} will show the file that replaces it.`;

/** The links whose fate the user has accepted during one operation. */
export class LinkConsent {
	readonly #accepted = new Set<string>();

	/** Asks before these names are given up, if that ends a link or has `others` among its consequences. False if the user declines. */
	toLeave(verb: string, names: string[], others: string[] = []): Promise<boolean> {
		return this.#ask(verb, names, ENDS, others);
	}

	/** The same before these files are replaced. */
	toReplace(names: string[]): Promise<boolean> {
		return this.#ask('Replace', names, SHOWS_OTHER, []);
	}

	/** It looks again after each answer, because someone may have made a link while the question was open. */
	async #ask(verb: string, names: string[], warning: (subject: string) => string, others: string[]): Promise<boolean> {
		const linked = (await linkedAmong(names)).filter((name) => !this.#accepted.has(name));
		if (linked.length + others.length === 0) return true;
		const subject = names.length === 1 && linked.length === 1 && linked[0] === names[0] ? 'it' : listNames(linked);
		const consequences = linked.length > 0 ? [warning(subject), ...others] : others;
		if ((await questions.ask({ kind: 'confirm', verb, names, consequences })) === 'no') return false;
		for (const name of linked) this.#accepted.add(name);
		return this.#ask(verb, names, warning, []);
	}
}

/** The linked names among these, or in these folders, as the node knows them. */
async function linkedAmong(names: string[]): Promise<string[]> {
	const [first] = names;
	if (first === undefined) return [];
	const given = new Set(names);
	const all = await api.shares.linkedNames(names.length === 1 ? first : commonFolder(names));
	return [...all].filter((name) => given.has(name) || crumbs(folder(name)).some(({ prefix }) => given.has(prefix)));
}

/** Keeps the folders that these names have left. An uploaded folder has no marker, and would end with its last file. */
export async function keepFolders(left: string[]): Promise<void> {
	const folders = [...new Set(left.map(folder))].filter((name) => name !== '' && session.may('write', name));
	await inTurns(folders, async (name) => {
		try {
			if (!(await exists(name))) await api.folders.make(name);
		} catch (error) {
			if (!(error instanceof ApiError && error.status === 412)) toasts.failAll('Keep the empty folder', [{ name, error }]);
		}
	});
}
