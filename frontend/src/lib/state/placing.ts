/** Files and folders that move or are copied elsewhere: what the nodes are asked, what is said of it, and the way back. */
import { api, ApiError, type Durability } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { base, beside, folder, isFolder, shortName } from '$lib/format/names';
import { settings } from './settings.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';

export type How = 'move' | 'copy';

export interface Step {
	from: string;
	to: string;
}

/**
 * Plans a move or copy into a folder. Skips entries that are already there, and a folder that would go into itself.
 * Search results can share a base name: they are numbered, so that no selected entry replaces another.
 */
export function into(names: string[], to: string): Step[] {
	const steps = names.map((from) => ({ from, to: to + base(from) })).filter(({ from, to }) => from !== to && !(isFolder(from) && to.startsWith(from)));
	const claimed = new Set(names);
	const wanted = new Set(steps.map((step) => step.to));
	const lastNumbers = new Map<string, number>();
	for (const step of steps) {
		const name = step.to;
		let number = lastNumbers.get(name) ?? 0;
		while (claimed.has(step.to) || (step.to !== name && wanted.has(step.to))) step.to = numbered(name, ++number);
		lastNumbers.set(name, number);
		claimed.add(step.to);
	}
	return steps;
}

const numbered = (name: string, number: number): string => (isFolder(name) ? `${name.slice(0, -1)} (${number})/` : beside(name, number));

/** Whether it is a name alone that changes. */
const renames = (how: How, steps: Step[]): boolean => how === 'move' && steps.every((step) => folder(step.from) === folder(step.to));

/**
 * Moves or copies, and answers which steps were done, what failed, and of which the place is taken: nothing was done about these.
 * With `over` files are replaced, and folders put together with what is there.
 */
export async function place(how: How, steps: Step[], changed: () => Promise<void>, over = false): Promise<{ done: Step[]; taken: Step[]; failed: Failure[] }> {
	const [taken, done, failed]: [Step[], Step[], Failure[]] = [[], [], []];
	/** Files that arrived from folders in which others failed. */
	let partialFiles = 0;
	const one = steps.length === 1 ? (steps[0] as Step) : null;
	const what = one ? shortName(one.from) : plural(steps.length, 'entry', 'entries');
	const doing = how === 'copy' ? 'Copying' : renames(how, steps) ? 'Renaming' : 'Moving';
	await toasts.during(`${doing} ${what}…`, async (tell) => {
		await inTurns(steps, async (step) => {
			try {
				if (!isFolder(step.from)) await (over ? replace(how, step) : write(how, step, null));
				else if (!over && (await isThere(step.to))) taken.push(step);
				else {
					const outcome = await api.folders[how](step.from, step.to, ({ done, total }) =>
						tell(`${doing} ${shortName(step.from)}: ${count(done)} of ${plural(total, 'file')}…`, total > 0 ? done / total : 0)
					);
					for (const [name, problem] of outcome.problems) failed.push({ name, error: problem });
					if (outcome.failed > 0) {
						partialFiles += outcome.done;
						return;
					}
				}
				if (!taken.includes(step)) done.push(step);
			} catch (error) {
				if (error instanceof ApiError && error.status === 412) taken.push(step);
				else failed.push({ name: step.from, error });
			}
		});
	});
	toasts.failAll(how === 'copy' ? 'Copy' : renames(how, steps) ? 'Rename' : 'Move', failed);
	await changed();
	if (done.length === 0 && partialFiles === 0) return { done, taken, failed };
	const said = how === 'copy' ? 'Copied' : renames(how, steps) ? 'Renamed' : 'Moved';
	const where = shortName(folder(steps[0]?.to ?? '')) || 'Files';
	const back = done.map(({ from, to }) => ({ from: to, to: from }));
	const isComplete = done.length === steps.length;
	const amount = isComplete ? what : done.length > 0 ? `${count(done.length)} of ${what}` : `only ${plural(partialFiles, 'file')} of ${what}`;
	const text = renames(how, steps) && one ? `Renamed ${isComplete ? '' : `${amount} `}to ${shortName(one.to)}` : `${said} ${amount} to ${where}`;
	const tone = isComplete ? 'good' : failed.length > 0 ? 'bad' : 'plain';
	// What was put together cannot be told apart again.
	toasts.show(text, tone, how === 'move' && !over && failed.length === 0 ? { label: 'Undo', run: () => void place('move', back, changed) } : undefined);
	return { done, taken, failed };
}

const isThere = async (prefix: string): Promise<boolean> => {
	const { files, prefixes = [] } = await api.list({ prefix, limit: 1 });
	return files.length + prefixes.length > 0;
};

const write = (how: How, { from, to }: Step, over: string | null, durability: Durability = settings.durability) =>
	how === 'move' ? api.move(from, to, durability, over) : api.copy({ from }, to, durability, over ?? undefined);

/** Replaces the version that is there now, and no other. */
async function replace(how: How, step: Step): Promise<void> {
	const there = await api.head(step.to);
	await write(how, step, there ? api.versionOf(there) : null);
}
