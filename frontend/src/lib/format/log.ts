/** The lines of the activity log: who saved or deleted a file, and a rename or a burst of writes as one line. */
import type { Burst, Entry, Write } from '$lib/state/activity.svelte';
import { plural } from './format';
import { base, commonFolder, folder, isFolder } from './names';

export interface Line extends Entry {
	/** The names in the text, in their order. */
	names: string[];
}

/** A move's save and its deletion are at most this far apart. */
const MOVE_MS = 60_000;
/** A folder's files follow it within this time. */
const FOLDER_MOVE_MS = 600_000;
/** A longer pause ends a burst. */
const BURST_PAUSE_MS = 60_000;
/** Fewer writes keep their own lines. */
const MIN_BURST = 20;

/**
 * The log in the order of `entries`. `authorOf` is empty for a caller without a name.
 * `moves` has the new name of each deletion that is known to be a move, by the entry's id.
 */
export function toLines(entries: Entry[], authorOf: (caller: string) => string, moves: ReadonlyMap<number, string>): Line[] {
	const followers = movesWithFolders(entries, moves);
	const saves = savesOfMoves(entries, new Map([...followers, ...moves]));
	const halves = new Set(saves.values());
	const isCovered = ({ id }: Entry) => saves.has(id) && followers.has(id) && (moves.get(id) ?? followers.get(id)) === followers.get(id);
	return entries
		.filter((entry) => !halves.has(entry) && !isCovered(entry))
		.map((entry) => {
			if (entry.burst) return burstLine(entry, entry.burst, authorOf);
			if (!entry.write) return { ...entry, names: entry.name ? [entry.name] : [] };
			const author = entry.write.caller ? authorOf(entry.write.caller) : '';
			const movedTo = moves.get(entry.id);
			const { verb, names } = describeWrite(entry.write, movedTo);
			return { ...entry, name: movedTo ?? entry.name, text: `${withAuthor(author, verb)} ${names.join(' to ')}`, names: [author, ...names] };
		});
}

/** The lines with each caller's bursts of writes as one line. A burst takes the place of its last write. */
export function withBursts(lines: Line[], authorOf: (caller: string) => string): Line[] {
	const deleted = new Set(lines.flatMap(({ write }) => (write?.isDeletion ? write.name : [])));
	const runs: Line[][] = [];
	const openRuns = new Map<string, Line[]>();
	for (const line of lines) {
		const burst = asBurst(line);
		// A deleted folder keeps its line, which is then looked up and may turn out to be a move.
		const isOutermostFolder = line.write?.isDeletion && isFolder(line.write.name) && !deleted.has(folder(line.write.name));
		if (!burst || isOutermostFolder) continue;
		const run = openRuns.get(burst.caller ?? '');
		if (run && burst.firstAt - (run.at(-1)?.at ?? 0) <= BURST_PAUSE_MS) run.push(line);
		else {
			const begun = [line];
			runs.push(begun);
			openRuns.set(burst.caller ?? '', begun);
		}
	}
	const replacements = new Map<Line, Line[]>();
	for (const run of runs.filter((run) => run.length >= MIN_BURST || run.some(({ burst }) => burst))) {
		const parts = run.flatMap((line) => asBurst(line) ?? []);
		const sum = (kind: 'saved' | 'deleted') => parts.reduce((total, part) => total + part[kind], 0);
		// `commonFolder` takes names, so each folder gets a file.
		const burst = { ...(parts[0] as Burst), folder: commonFolder(parts.map((part) => `${part.folder}file`)), saved: sum('saved'), deleted: sum('deleted') };
		for (const line of run) replacements.set(line, line === run.at(-1) ? [burstLine(line, burst, authorOf)] : []);
	}
	return lines.flatMap((line) => replacements.get(line) ?? line);
}

/** A write as a burst of one. A move counts as its save and its deletion. */
function asBurst({ burst, write, at, name }: Line): Burst | undefined {
	if (!write) return burst;
	const isSave = !write.isDeletion || name !== undefined;
	return { caller: write.caller, folder: commonFolder([write.name, name ?? write.name]), firstAt: at, saved: Number(isSave), deleted: Number(write.isDeletion) };
}

function burstLine({ id, at, topic, tone }: Entry, burst: Burst, authorOf: (caller: string) => string): Line {
	const { caller, folder, saved, deleted } = burst;
	const author = caller ? authorOf(caller) : '';
	const action = saved > 0 && deleted > 0 ? `made ${plural(saved + deleted, 'change')}` : `${saved > 0 ? 'saved' : 'deleted'} ${plural(saved + deleted, 'item')}`;
	const text = withAuthor(author, folder ? `${action} in ${folder}` : action);
	return { id, at, topic, tone, burst, text, names: [author, folder], ...(folder ? { name: folder } : {}) };
}

const withAuthor = (author: string, action: string): string => (author ? `${author} ${action}` : action.charAt(0).toUpperCase() + action.slice(1));

function describeWrite({ name, isDeletion }: Write, movedTo: string | undefined): { verb: string; names: string[] } {
	if (movedTo === undefined) return { verb: isDeletion ? 'deleted' : isFolder(name) ? 'created' : 'saved', names: [name] };
	return folder(movedTo) === folder(name) ? { verb: 'renamed', names: [name, base(movedTo)] } : { verb: 'moved', names: [name, movedTo] };
}

/** Whether `entry` deleted something inside the folder that `parent` deleted, as the move of that folder would. */
export function isDeletedWith(entry: Entry, parent: Entry): boolean {
	const [inner, outer] = [entry.write, parent.write];
	if (!inner?.isDeletion || !outer?.isDeletion || inner.caller !== outer.caller) return false;
	const isInside = isFolder(outer.name) && inner.name !== outer.name && inner.name.startsWith(outer.name);
	return isInside && Math.abs(entry.at - parent.at) <= FOLDER_MOVE_MS;
}

/** The name that each deletion inside a moved folder would have got from that move, by the entry's id. */
function movesWithFolders(entries: Entry[], moves: ReadonlyMap<number, string>): Map<number, string> {
	const followers = new Map<number, string>();
	for (const parent of entries) {
		const target = moves.get(parent.id);
		if (target === undefined || !parent.write || !isFolder(target)) continue;
		for (const entry of entries) {
			if (entry.write && isDeletedWith(entry, parent)) followers.set(entry.id, target + entry.write.name.slice(parent.write.name.length));
		}
	}
	return followers;
}

/** For each move, by its entry's id, the save of its new name by the same caller that is nearest in time. */
function savesOfMoves(entries: Entry[], moves: ReadonlyMap<number, string>): Map<number, Entry> {
	const saves = new Map<string, Entry[]>();
	for (const entry of entries) {
		if (!entry.write || entry.write.isDeletion) continue;
		const earlier = saves.get(entry.write.name);
		if (earlier) earlier.push(entry);
		else saves.set(entry.write.name, [entry]);
	}
	const halves = new Map<number, Entry>();
	for (const { id, at, write } of entries) {
		const distance = (save: Entry) => Math.abs(save.at - at);
		const candidates = saves.get(moves.get(id) ?? '')?.filter((save) => save.write?.caller === write?.caller && distance(save) <= MOVE_MS);
		const nearest = candidates?.sort((a, b) => distance(a) - distance(b))[0];
		if (nearest) halves.set(id, nearest);
	}
	return halves;
}
