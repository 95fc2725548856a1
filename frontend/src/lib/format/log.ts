/** The lines of the activity log: who saved or deleted a file, and a rename as one line. */
import type { Entry, Write } from '$lib/state/activity.svelte';
import { base, folder, isFolder } from './names';

export interface Line extends Entry {
	/** The names in the text, in their order. */
	names: string[];
}

/** A move's save and its deletion are at most this far apart. */
const MOVE_MS = 60_000;

/**
 * The log in the order of `entries`. `authorOf` is empty for a caller without a name.
 * `moves` has the new name of each deletion that is known to be a move, by the entry's id.
 */
export function toLines(entries: Entry[], authorOf: (caller: string) => string, moves: ReadonlyMap<number, string>): Line[] {
	const halves = savesOfMoves(entries, moves);
	return entries
		.filter((entry) => !halves.has(entry))
		.map((entry) => {
			if (!entry.write) return { ...entry, names: entry.name ? [entry.name] : [] };
			const author = entry.write.caller ? authorOf(entry.write.caller) : '';
			const movedTo = moves.get(entry.id);
			const { verb, names } = describeWrite(entry.write, movedTo);
			const start = author ? `${author} ${verb}` : verb.charAt(0).toUpperCase() + verb.slice(1);
			return { ...entry, name: movedTo ?? entry.name, text: `${start} ${names.join(' to ')}`, names: [author, ...names] };
		});
}

function describeWrite({ name, isDeletion }: Write, movedTo: string | undefined): { verb: string; names: string[] } {
	if (movedTo === undefined) return { verb: isDeletion ? 'deleted' : isFolder(name) ? 'created' : 'saved', names: [name] };
	return folder(movedTo) === folder(name) ? { verb: 'renamed', names: [name, base(movedTo)] } : { verb: 'moved', names: [name, movedTo] };
}

/** For each move, the save of its new name by the same caller that is nearest in time. */
function savesOfMoves(entries: Entry[], moves: ReadonlyMap<number, string>): Set<Entry> {
	const saves = new Map<string, Entry[]>();
	for (const entry of entries) {
		if (!entry.write || entry.write.isDeletion) continue;
		const earlier = saves.get(entry.write.name);
		if (earlier) earlier.push(entry);
		else saves.set(entry.write.name, [entry]);
	}
	const halves = new Set<Entry>();
	for (const { id, at, write } of entries) {
		const distance = (save: Entry) => Math.abs(save.at - at);
		const candidates = saves.get(moves.get(id) ?? '')?.filter((save) => save.write?.caller === write?.caller && distance(save) <= MOVE_MS);
		const nearest = candidates?.sort((a, b) => distance(a) - distance(b))[0];
		if (nearest) halves.add(nearest);
	}
	return halves;
}
