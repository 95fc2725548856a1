import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { request, setToken, Unreachable } from './http';
import { identity } from './identity';
import { sendBody } from './upload';

const ID = '0123456789abcdeffedcba9876543210';

/** Answers every request with `body`, and returns what it has received. */
function serve(body: string): () => string {
	const fetch = vi.fn(async () => new Response(body));
	vi.stubGlobal('fetch', fetch);
	return () => JSON.stringify(fetch.mock.calls);
}

async function failRequest(): Promise<void> {
	vi.stubGlobal('fetch', () => Promise.reject(new TypeError()));
	await expect(request('/v1/me')).rejects.toThrow(Unreachable);
}

beforeEach(async () => {
	serve(ID);
	await identity.learn(ID);
	setToken('secret');
});

afterEach(() => {
	setToken(null);
	vi.useRealTimers();
	vi.unstubAllGlobals();
});

it.each([
	['a lost connection', failRequest],
	['a sleep', () => void vi.setSystemTime(Date.now() + 60_000)]
])('after %s, only the same cluster gets the key', async (_, interrupt) => {
	await interrupt();
	const stranger = serve('alive');
	await expect(request('/v1/me')).rejects.toThrow(Unreachable);
	await expect(sendBody('PUT', '/v1/files/a', {}, new Blob(), () => {}, new AbortController().signal)).rejects.toThrow(Unreachable);
	expect(await identity.isMemberAt('http://192.168.1.2:3000')).toBe(false);
	expect(stranger()).not.toContain('secret');
	expect(stranger()).not.toContain(ID);

	const member = serve(ID);
	await request('/v1/me');
	expect(member()).toContain('secret');
});
