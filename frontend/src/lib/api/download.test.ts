import { afterEach, expect, it, vi } from 'vitest';
import { readAddress } from './client';

afterEach(() => vi.unstubAllGlobals());

function read(response: Response) {
	vi.stubGlobal('fetch', async () => response);
	return readAddress('/file', 10, () => {}, new AbortController().signal);
}

it('reads a download into memory only up to the limit, with or without its length', async () => {
	expect((await read(new Response('0123456789')))?.size).toBe(10);
	expect(await read(new Response(new ReadableStream(), { headers: { 'Content-Length': '11' } }))).toBeNull();
	const endless = new ReadableStream({ pull: (stream) => stream.enqueue(new Uint8Array(4)) });
	expect(await read(new Response(endless))).toBeNull();
});
