/**
 * What the nodes do with whole folders, of any size: they tell how far they are, a line of JSON at a time.
 *
 * An answer that breaks off is asked for again, and goes on where it was.
 */
import { encodeName } from '$lib/format/names';
import { request, Unreachable, type RequestOptions } from './http';
import type { FolderLine } from './types';

export interface Progress {
	done: number;
	total: number;
}

export interface Outcome {
	done: number;
	/** Names that could not be done, and why; at most {@link MOST_PROBLEMS}. */
	problems: Map<string, string>;
	/** How many there are in all. */
	failed: number;
}

/** No line for this long, and the answer is taken for broken off: one large file is as long as that without any. */
const SILENCE_MS = 600_000;
const MAX_LINE = 1 << 16;
const MOST_PROBLEMS = 100_000;
/** How often it is asked for again without any progress. */
const ATTEMPTS = 5;
const PAUSE_MS = 1_000;

/** A line, or null where it is of a kind that this app does not know. */
export function readLine(line: string): FolderLine | null {
	try {
		const read: FolderLine = JSON.parse(line);
		return ['progress', 'failed', 'total'].includes(read.type) ? read : null;
	} catch {
		return null;
	}
}

/** Cuts an answer into its lines. @throws {Unreachable} where it breaks off or falls silent. */
async function* lines(response: Response): AsyncGenerator<FolderLine> {
	const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
	if (!reader) return;
	let rest = '';
	try {
		for (;;) {
			let timer: ReturnType<typeof setTimeout> | undefined;
			const silence = new Promise<never>((_, reject) => (timer = setTimeout(() => reject(new Unreachable('the node stopped responding')), SILENCE_MS)));
			const { done, value } = await Promise.race([reader.read(), silence])
				.catch((error: unknown) => {
					throw error instanceof Unreachable ? error : new Unreachable('the response was interrupted');
				})
				.finally(() => clearTimeout(timer));
			if (done) return;
			const parts = (rest + value).split('\n');
			rest = (parts.pop() ?? '').slice(-MAX_LINE);
			for (const part of parts) {
				const line = readLine(part);
				if (line) yield line;
			}
		}
	} finally {
		reader.cancel().catch(() => {});
	}
}

/** Has a folder done with, whatever breaks off on the way. @throws {ApiError}, {@link Unreachable} */
async function whole(path: string, options: RequestOptions, onProgress: (progress: Progress) => void): Promise<Outcome> {
	const problems = new Map<string, string>();
	let before = 0;
	for (let vain = 0; ; vain += 1) {
		let done = 0;
		try {
			for await (const line of lines(await request(path, options))) {
				if (line.type === 'total') return { done: before + line.done, problems, failed: line.failed };
				if (line.type === 'failed') {
					if (problems.size < MOST_PROBLEMS) problems.set(line.name, line.problem);
					continue;
				}
				done = line.done;
				onProgress({ done: before + done, total: before + line.total });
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

const post = (body: unknown): RequestOptions => ({ method: 'POST', body: JSON.stringify(body), headers: { 'Content-Type': 'application/json' } });

/** Makes an empty folder, unless there is its marker already: then it is an ApiError of status 412. */
export async function make(name: string, attributes: Record<string, string> = {}): Promise<void> {
	const { headers, ...options } = post({ name, attributes });
	await request('/v1/folders', { ...options, headers: { ...headers, 'If-None-Match': '*' } });
}

export const move = (from: string, to: string, onProgress: (progress: Progress) => void): Promise<Outcome> =>
	whole('/v1/folders/move', post({ from, to }), onProgress);

export const copy = (from: string, to: string, onProgress: (progress: Progress) => void): Promise<Outcome> =>
	whole('/v1/folders/copy', post({ from, to }), onProgress);

export const remove = (name: string, onProgress: (progress: Progress) => void): Promise<Outcome> =>
	whole(`/v1/folders/${encodeName(name)}`, { method: 'DELETE' }, onProgress);
