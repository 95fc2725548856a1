/** `POST /v1/restore`: the preview of a restore, and the restore itself. */
import { jsonBody, type Progress } from './folders';
import { request, Unreachable } from './http';
import { errorOf, lines, parseLine } from './lines';
import type { RestoreLine, RestoreRequest } from './types';

export type RestoreChange = Extract<RestoreLine, { type: 'change' }>;

export interface Restored {
	/** When the restore began, by the node's clock. Restoring to this time undoes it. */
	startedAt: string;
	/** The names that stayed as they were or got an older version, and why; at most {@link MOST_PROBLEMS}. */
	problems: Map<string, Error>;
	failed: number;
	/** The names that stay because someone has changed them since. */
	kept: Set<string>;
}

/** The response for a single file begins only once the node has checked all its chunks. */
const DEADLINE_MS = 3_600_000;
const MOST_PROBLEMS = 100;
/** Retries in a row without progress. */
const RETRIES = 5;
const PAUSE_MS = 1_000;

const parse = (text: string) => parseLine<RestoreLine>(text, ['started', 'change', 'progress', 'kept', 'failed', 'stopped', 'total']);

/** The lines of one request, up to its `total`. @throws {Unreachable} if it ends without one. */
async function* attempt(restore: RestoreRequest, signal?: AbortSignal): AsyncGenerator<RestoreLine> {
	for await (const line of lines(await request('/v1/restore', { ...jsonBody(restore), signal, deadlineMs: DEADLINE_MS }), parse)) {
		if (line.type === 'stopped') throw new Unreachable(line.problem, { cause: errorOf(line) });
		yield line;
		if (line.type === 'total') return;
	}
	throw new Unreachable('the response was interrupted');
}

/** What a restore would do, line by line. It changes nothing. */
export const preview = (restore: RestoreRequest, signal?: AbortSignal): AsyncGenerator<RestoreLine> => attempt({ ...restore, dry_run: true }, signal);

/** Restores a file or folder, and resumes after an interruption. Aborting `signal` stops it; what is restored by then stays. */
export async function run(restore: RestoreRequest, onProgress: (progress: Progress) => void = () => {}, signal?: AbortSignal): Promise<Restored> {
	const restored: Restored = { startedAt: '', problems: new Map(), failed: 0, kept: new Set() };
	const next = { ...restore };
	let examined = 0;
	for (let retries = 0; ; retries += 1) {
		const before = examined;
		// Names after the last `progress` line are tried again after an interruption, so their failures do not count yet.
		const pending: [name: string, problem: Error][] = [];
		const confirm = () => {
			restored.failed += pending.length;
			for (const [name, problem] of pending.splice(0)) if (restored.problems.size < MOST_PROBLEMS) restored.problems.set(name, problem);
		};
		try {
			for await (const line of attempt(next, signal)) {
				if (line.type === 'started') {
					restored.startedAt ||= line.at;
					next.as_of = line.as_of;
				} else if (line.type === 'failed') pending.push([line.name, errorOf(line)]);
				else if (line.type === 'kept') restored.kept.add(line.name);
				else if (line.type === 'progress') {
					confirm();
					next.after = line.after ?? next.after;
					examined = before + line.done;
					onProgress({ done: examined, total: Math.max(line.total, examined) });
				}
			}
			confirm();
			return restored;
		} catch (error) {
			if (examined > before) retries = 0;
			if (signal?.aborted || !(error instanceof Unreachable) || retries >= RETRIES) throw error;
		}
		await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
	}
}
