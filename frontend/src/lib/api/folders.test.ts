import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { move, readLine, remove } from './folders';

const progress = (done: number, total: number) => `${JSON.stringify({ type: 'progress', done, total })}\n`;
const failed = (name: string) => `${JSON.stringify({ type: 'failed', name, problem: 'it is in conflict' })}\n`;
const total = (done: number, failed: number) => `${JSON.stringify({ type: 'total', done, failed })}\n`;

/** An answer in pieces that end in the middle of a line and of a character. */
function answer(body: string): Response {
	const bytes = new TextEncoder().encode(body);
	const cut = Math.floor(bytes.length / 2);
	return new Response(
		new ReadableStream({
			start(controller) {
				controller.enqueue(bytes.slice(0, cut));
				controller.enqueue(bytes.slice(cut));
				controller.close();
			}
		})
	);
}

describe('a whole folder', () => {
	beforeEach(() => void vi.useFakeTimers());
	afterEach(() => {
		vi.useRealTimers();
		vi.unstubAllGlobals();
	});

	const asked = (...answers: string[]) => {
		const fetch = vi.fn((_path: string, _options: RequestInit) => Promise.resolve(answer(answers.shift() ?? '')));
		vi.stubGlobal('fetch', fetch);
		return fetch;
	};

	it('tells how far it is and what could not be done', async () => {
		const fetch = asked(progress(1, 3) + failed('a/ü') + '{"type":"new"}\n' + total(2, 1));
		const told: unknown[] = [];
		expect(await remove('a b/', (now) => told.push(now))).toEqual({ done: 2, failed: 1, kept: new Set(), problems: new Map([['a/ü', new Error('it is in conflict')]]) });
		expect(told).toEqual([{ done: 1, total: 3 }]);
		expect(fetch.mock.calls[0]?.[0]).toBe('/v1/folders/a%20b/');
	});

	it('is asked for again where the answer breaks off, and goes on from there', async () => {
		const fetch = asked(progress(400, 1000), '', progress(100, 600) + total(600, 0));
		const told: unknown[] = [];
		const done = move('a/', 'b/', (now) => told.push(now));
		await vi.advanceTimersByTimeAsync(5_000);
		expect(await done).toMatchObject({ done: 1000, failed: 0 });
		expect(fetch).toHaveBeenCalledTimes(3);
		expect(told).toEqual([{ done: 400, total: 1000 }, { done: 500, total: 1000 }]);
	});

	it('is given up where nothing comes of asking', async () => {
		const fetch = asked();
		const done = move('a/', 'b/', () => {}).catch((error: unknown) => String(error));
		await vi.advanceTimersByTimeAsync(60_000);
		expect(await done).toMatch(/did not confirm completion/);
		expect(fetch).toHaveBeenCalledTimes(6);
	});

	it('has lines of its own kinds alone', () => {
		for (const bad of ['', '{', '{"type":"constructor"}']) expect(readLine(bad), bad).toBeNull();
	});
});
