import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { request, Unreachable } from './http';
import { outage } from './outage';

const answer = () => Promise.resolve(new Response('ok'));
const hang = (_: unknown, init?: RequestInit) => new Promise<Response>((_, reject) => init?.signal?.addEventListener('abort', reject));
const network = vi.fn<typeof fetch>();
const onStart = vi.fn();
const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1_000);
let stop: () => void;

beforeEach(() => {
	vi.useFakeTimers();
	vi.stubGlobal('document', { hidden: false });
	vi.stubGlobal('fetch', network.mockReset().mockImplementation(hang));
	outage.heard();
	stop = outage.watch(onStart.mockReset());
});

afterEach(() => {
	stop();
	vi.useRealTimers();
	vi.unstubAllGlobals();
});

it('probes of a silent address leave connections free in both pools', async () => {
	await pass(120);
	expect(onStart).toHaveBeenCalledOnce();
	const probes = (pool: string) => network.mock.calls.filter(([, init]) => init?.credentials === pool);
	expect(probes('omit')).toHaveLength(1);
	expect(probes('same-origin')).toHaveLength(5);
});

it('a request waits for the end of an outage', async () => {
	await pass(15);
	const response = request('/v1/me');
	await pass(5);
	expect(network.mock.calls.map(([path]) => path)).not.toContain('/v1/me');
	network.mockImplementation(answer);
	outage.retry();
	await pass(2);
	expect((await response).ok).toBe(true);
});

it('a waiting request keeps its deadline', async () => {
	await pass(15);
	network.mockRejectedValue(new TypeError());
	await Promise.all([expect(request('/v1/me')).rejects.toThrow(Unreachable), pass(15)]);
});

it('a refused connection starts no outage', async () => {
	network.mockRejectedValue(new TypeError());
	await pass(60);
	expect(onStart).not.toHaveBeenCalled();
});

it('probes that hang behind a busy upload start no outage', async () => {
	setInterval(() => outage.heard(), 6_000);
	await pass(60);
	expect(onStart).not.toHaveBeenCalled();
});
