import { afterEach, describe, expect, it, vi } from 'vitest';
import { request, setToken, whenUnauthorized } from './http';

/** Sends a request without a token, whose 401 has a body that arrives after `meanwhile`. Returns whether a sign-in was asked for. */
async function asksForSignIn(meanwhile: () => void): Promise<boolean> {
	const onUnauthorized = vi.fn();
	whenUnauthorized(onUnauthorized);
	const refusal = new Response(null, { status: 401 });
	refusal.text = () => {
		meanwhile();
		return Promise.resolve('');
	};
	vi.stubGlobal('fetch', () => Promise.resolve(refusal));
	await expect(request('/v1/me')).rejects.toMatchObject({ status: 401 });
	return onUnauthorized.mock.calls.length > 0;
}

afterEach(() => {
	setToken(null);
	vi.unstubAllGlobals();
});

describe('a refusal', () => {
	it('asks for a sign-in', async () => {
		expect(await asksForSignIn(() => {})).toBe(true);
	});

	it('does not undo a sign-in that happened while its body arrived', async () => {
		expect(await asksForSignIn(() => setToken('new'))).toBe(false);
	});
});
