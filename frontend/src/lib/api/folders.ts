/**
 * What the nodes do with whole folders, of any size: they tell how far they are, a line of JSON at a time.
 *
 * An answer that breaks off is asked for again, and goes on where it was.
 */
import { encodeName } from '$lib/format/names';
import { query } from './client';
import { json, request, Unreachable, type RequestOptions } from './http';
import { errorOf, lines, parseLine } from './lines';
import type { FolderLine, RecentFolderMove, RecentFolderMoves } from './types';

export interface Progress {
	done: number;
	total: number;
}

export interface Outcome {
	done: number;
	/** Names that could not be done, and why; at most {@link MOST_PROBLEMS}. */
	problems: Map<string, Error>;
	/** How many there are in all. */
	failed: number;
	/** The names that stay because they changed after the preview. */
	kept: Set<string>;
	/** When a confirmed delete began, by the node's clock. */
	startedAt?: string;
}

const MOST_PROBLEMS = 100_000;
/** How often it is asked for again without any progress. */
const ATTEMPTS = 5;
const PAUSE_MS = 1_000;

/** A line, or null where it is of a kind that this app does not know. */
export const readLine = (line: string): FolderLine | null => parseLine<FolderLine>(line, ['started', 'progress', 'kept', 'failed', 'total']);

/** Runs an operation on a folder to its end, and repeats it after an interruption. @throws {ApiError}, {@link Unreachable} */
export async function whole(path: string, options: RequestOptions, onProgress: (progress: Progress) => void): Promise<Outcome> {
	const problems = new Map<string, Error>();
	const report: Pick<Outcome, 'kept' | 'startedAt'> = { kept: new Set() };
	let before = 0;
	for (let vain = 0; ; vain += 1) {
		let done = 0;
		try {
			for await (const line of lines(await request(path, options), readLine)) {
				if (line.type === 'total') return { done: before + line.done, problems, failed: line.failed, ...report };
				if (line.type === 'started') report.startedAt ??= line.at;
				else if (line.type === 'kept') report.kept.add(line.name);
				else if (line.type === 'progress') {
					done = line.done;
					onProgress({ done: before + done, total: before + line.total });
				} else if (line.type === 'failed' && problems.size < MOST_PROBLEMS) problems.set(line.name, errorOf(line));
			}
		} catch (error) {
			if (!(error instanceof Unreachable)) throw error;
		}
		before += done;
		if (done > 0) vain = 0;
		if (vain >= ATTEMPTS) throw new Unreachable(`the node did not confirm completion; items done: ${before}`);
		await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
	}
}

export const jsonBody = (body: unknown, method: 'POST' | 'PUT' | 'PATCH' = 'POST'): RequestOptions => ({ method, body: JSON.stringify(body), headers: { 'Content-Type': 'application/json' } });

/** Makes an empty folder, unless there is its marker already: then it is an ApiError of status 412. */
export async function make(name: string, attributes: Record<string, string> = {}): Promise<void> {
	const { headers, ...options } = jsonBody({ name, attributes });
	await request('/v1/folders', { ...options, headers: { ...headers, 'If-None-Match': '*' } });
}

export const move = (from: string, to: string, onProgress: (progress: Progress) => void): Promise<Outcome> =>
	whole('/v1/folders/move', jsonBody({ from, to }), onProgress);

export const copy = (from: string, to: string, onProgress: (progress: Progress) => void): Promise<Outcome> =>
	whole('/v1/folders/copy', jsonBody({ from, to }), onProgress);

/** With the `cursor` from before a preview, files that have changed since stay. */
export const remove = (name: string, onProgress: (progress: Progress) => void, cursor?: string): Promise<Outcome> =>
	whole(`/v1/folders/${encodeName(name)}${query({ unchanged_since: cursor })}`, { method: 'DELETE' }, onProgress);

/** The folders that were renamed in the last minutes, oldest first. */
export const recentMoves = async (): Promise<RecentFolderMove[]> => (await json<RecentFolderMoves>('/v1/folder-moves')).moves;
