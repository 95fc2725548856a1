/** Responses that are a stream of JSON lines. */
import { ApiError, Unreachable } from './http';

/** A response that is silent for this long counts as interrupted. One large file can take minutes without a line. */
const SILENCE_MS = 600_000;
const MAX_LINE = 1 << 16;

/** Parses a line; null if it is malformed or its `type` is not one of `types`. */
export function parseLine<Line extends { type: string }>(text: string, types: Line['type'][]): Line | null {
	try {
		const line: Line = JSON.parse(text);
		return types.includes(line.type) ? line : null;
	} catch {
		return null;
	}
}

/** The failure that a line reports, in a response whose status was 200. */
export const errorOf = ({ problem, code }: { problem: string; code?: string }): Error => (code ? new ApiError(code, 200, problem) : new Error(problem));

/** The lines of a response that `parse` accepts. @throws {Unreachable} if the response is interrupted or falls silent. */
export async function* lines<Line>(response: Response, parse: (text: string) => Line | null): AsyncGenerator<Line> {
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
				const line = parse(part);
				if (line) yield line;
			}
		}
	} finally {
		reader.cancel().catch(() => {});
	}
}
