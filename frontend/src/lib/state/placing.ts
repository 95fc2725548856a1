/** Files and folders that move or are copied elsewhere: what the nodes are asked, what is said of it, and the way back. */
import { api, ApiError } from '$lib/api';
import { count, plural } from '$lib/format/format';
import { base, beside, folder, isFolder, outermost, shortName } from '$lib/format/names';
import { exists, storedForm } from './existing';
import { keepFolders, LinkConsent } from './leaving';
import { questions } from './questions.svelte';
import { settings } from './settings.svelte';
import { toasts, type Failure } from './toasts.svelte';
import { inTurns } from './turns';

export type How = 'move' | 'copy';

export interface Step {
	from: string;
	to: string;
}

/** A step of a file, with the versions that a question about its target referred to. */
interface AskedStep extends Step {
	fromVersion?: string;
	toVersion?: string;
}

const SOURCE_CHANGED = 'It was changed or deleted in the meantime. Look at it, then try again.';

/** Names that look the same are equal in this form. */
const comparable = (name: string): string => name.normalize('NFC');

/**
 * Plans a move or copy into a folder. Skips entries that are already there or go with their folder, and a folder that would go into itself.
 * Search results can share a base name: they are numbered, so that no selected entry replaces another.
 */
export function into(names: string[], to: string): Step[] {
	const steps = outermost(names).map((from) => ({ from, to: to + base(from) })).filter(({ from, to }) => from !== to && !(isFolder(from) && to.startsWith(from)));
	const claimed = new Set(names.map(comparable));
	const wanted = new Set(steps.map((step) => comparable(step.to)));
	const lastNumbers = new Map<string, number>();
	for (const step of steps) {
		const name = step.to;
		let number = lastNumbers.get(name) ?? 0;
		while (claimed.has(comparable(step.to)) || (step.to !== name && wanted.has(comparable(step.to)))) step.to = numbered(name, ++number);
		lastNumbers.set(name, number);
		claimed.add(comparable(step.to));
	}
	return steps;
}

const numbered = (name: string, number: number): string => (isFolder(name) ? `${name.slice(0, -1)} (${number})/` : beside(name, number));

/** Whether it is a name alone that changes. */
const renames = (how: How, steps: Step[]): boolean => how === 'move' && steps.every((step) => folder(step.from) === folder(step.to));

const verbOf = (how: How, steps: Step[]): string => (how === 'copy' ? 'Copy' : renames(how, steps) ? 'Rename' : 'Move');

/**
 * Moves or copies, and returns which steps were done and what failed. It asks before it ends a link, and about targets that exist.
 * `onstart` is called unless the user declines the first question.
 */
export async function place(how: How, steps: Step[], changed: () => Promise<void>, onstart?: () => void): Promise<{ done: Step[]; failed: Failure[] }> {
	const verb = verbOf(how, steps);
	const names = steps.map(({ from }) => from);
	let done: Step[] = [];
	try {
		const links = new LinkConsent();
		const mayLeave = async (leaving: Step[]) => how === 'copy' || links.toLeave(verb, leaving.map(({ from }) => from));
		if (!(await mayLeave(steps))) return { done, failed: [] };
		onstart?.();
		let outcome = await perform(how, steps, changed, false);
		done = outcome.done;
		while (outcome.taken.length > 0) {
			const taken = await withVersions(outcome.taken);
			const targets = taken.map(({ to }) => to);
			const reply = await questions.ask({ kind: 'taken', names: targets });
			if (reply === 'no' || !(await mayLeave(taken))) break;
			if (reply === 'yes' && !(await links.toReplace(targets.filter((name) => !isFolder(name))))) break;
			outcome = await perform(how, reply === 'both' ? await withFreeNames(taken) : taken, changed, reply === 'yes');
			done = [...done, ...outcome.done];
		}
		return { done, failed: outcome.failed };
	} catch (error) {
		toasts.fail(verb, error);
		return { done, failed: [{ name: names[0] ?? '', error }] };
	}
}

/** An answer holds for the files as they were when it was asked for, and not for what someone saves meanwhile. */
async function withVersions(steps: Step[]): Promise<AskedStep[]> {
	const versionOf = async (name: string) => {
		const head = await api.head(name);
		return head ? api.versionOf(head) : undefined;
	};
	const asked: AskedStep[] = steps.map(({ from, to }) => ({ from, to }));
	await inTurns(asked.filter(({ from }) => !isFolder(from)), async (step) => {
		step.fromVersion = await versionOf(step.from);
		step.toVersion = await versionOf(step.to);
	});
	return asked;
}

/** The steps with a numbered target beside the one that is taken. */
async function withFreeNames(steps: AskedStep[]): Promise<AskedStep[]> {
	const free: AskedStep[] = [];
	for (const { from, to, fromVersion } of steps) {
		let number = 1;
		while (await exists(await storedForm(numbered(to, number)))) number += 1;
		free.push({ from, to: numbered(to, number), fromVersion });
	}
	return free;
}

/** Nothing is done about the steps whose target is `taken`. With `over`, files are replaced and folders are merged instead. */
async function perform(how: How, steps: AskedStep[], changed: () => Promise<void>, over: boolean): Promise<{ done: Step[]; taken: Step[]; failed: Failure[] }> {
	const [taken, done, failed]: [Step[], Step[], Failure[]] = [[], [], []];
	const forms = new Map<string, Promise<string>>();
	/** Files that arrived from folders in which others failed. */
	let partialFiles = 0;
	/** Files that a merge has left, because their names were taken. */
	let skipped = 0;
	const one = steps.length === 1 ? (steps[0] as Step) : null;
	const what = one ? shortName(one.from) : plural(steps.length, 'entry', 'entries');
	const doing = how === 'copy' ? 'Copying' : renames(how, steps) ? 'Renaming' : 'Moving';
	await toasts.during(`${doing} ${what}…`, async (tell) => {
		await inTurns(steps, async ({ from, to, fromVersion, toVersion }) => {
			const step = { from, to };
			try {
				const stored = await storedForm(to, forms);
				// A rename may change only the Unicode form.
				if (stored !== from || how === 'copy') step.to = stored;
				if (!isFolder(step.from)) await write(how, { ...step, fromVersion, toVersion });
				else if (!over && (await exists(step.to))) taken.push(step);
				else {
					const outcome = await api.folders[how](step.from, step.to, ({ done, total }) =>
						tell(`${doing} ${shortName(step.from)}: ${count(done)} of ${plural(total, 'file')}…`, total > 0 ? done / total : 0)
					);
					const problems = [...outcome.problems].filter(([, error]) => !(over && error instanceof ApiError && error.kind === 'exists'));
					for (const [name, error] of problems) failed.push({ name, error });
					const left = outcome.problems.size - problems.length;
					skipped += left;
					if (outcome.failed > left) {
						partialFiles += outcome.done;
						return;
					}
				}
				if (!taken.includes(step)) done.push(step);
			} catch (error) {
				if (error instanceof ApiError && error.status === 412) taken.push(step);
				else if (fromVersion && error instanceof ApiError && error.status === 404) failed.push({ name: from, error: new Error(SOURCE_CHANGED) });
				else failed.push({ name: step.from, error });
			}
		});
		if (how === 'move') await keepFolders(done.filter(({ from, to }) => !to.startsWith(folder(from))).map(({ from }) => from));
	});
	toasts.failAll(verbOf(how, steps), failed);
	await changed();
	if (done.length === 0 && partialFiles === 0) return { done, taken, failed };
	const said = how === 'copy' ? 'Copied' : renames(how, steps) ? 'Renamed' : 'Moved';
	const where = shortName(folder(steps[0]?.to ?? '')) || 'Files';
	const back = done.map(({ from, to }) => ({ from: to, to: from }));
	const isComplete = done.length === steps.length;
	const amount = isComplete ? what : done.length > 0 ? `${count(done.length)} of ${what}` : `only ${plural(partialFiles, 'file')} of ${what}`;
	const text = renames(how, steps) && one ? `Renamed ${isComplete ? '' : `${amount} `}to ${shortName(one.to)}` : `${said} ${amount} to ${where}`;
	const rest = skipped > 0 ? `, except for ${plural(skipped, 'file')} with a name that exists there` : '';
	const tone = isComplete && skipped === 0 ? 'good' : failed.length > 0 ? 'bad' : 'plain';
	// What was put together cannot be told apart again.
	toasts.show(text + rest, tone, how === 'move' && !over && failed.length === 0 ? { label: 'Undo', run: () => void place('move', back, changed) } : undefined);
	return { done, taken, failed };
}

/** Replaces `toVersion`, or else nothing. */
const write = (how: How, { from, to, fromVersion, toVersion }: AskedStep) =>
	how === 'move' ? api.move(from, to, settings.durability, toVersion ?? null, fromVersion) : api.copy({ from }, to, settings.durability, toVersion);
