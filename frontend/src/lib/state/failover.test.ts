import { afterEach, expect, test, vi } from 'vitest';
import { api, type Me } from '$lib/api';
import { failover } from './failover.svelte';
import { live } from './live.svelte';
import { session } from './session.svelte';

afterEach(() => {
	vi.useRealTimers();
	vi.unstubAllGlobals();
	vi.restoreAllMocks();
});

test('staying holds for one failure, also if the node is back for less than a tick', async () => {
	vi.useFakeTimers();
	vi.stubGlobal('location', new URL('http://127.0.0.1:3001/files/'));
	vi.stubGlobal('document', { hidden: false });
	const stop = failover.start();
	live.link = 'lost';
	live.lostAt = Date.now();
	failover.found = { id: 'attic', origin: 'http://127.0.0.1:3002' };
	failover.stay();
	await vi.advanceTimersByTimeAsync(2_000);
	expect(failover.left).toBeNull();

	live.reconnections++;
	live.lostAt = Date.now();
	await vi.advanceTimersByTimeAsync(2_000);
	expect(failover.left).toBe(13);
	stop();
});

test('the local name gets the ticket only for a home-only key', async () => {
	vi.useFakeTimers();
	vi.stubGlobal('location', new URL('http://192.168.1.11:3000/files/'));
	vi.spyOn(api.handover, 'issue').mockResolvedValue('#handover=ticket');
	const stop = failover.start();
	live.link = 'live';
	session.signedIn = true;
	await vi.advanceTimersByTimeAsync(1_000);
	const name = 'http://kepler-3f9a.local:3000';
	for (const id of ['root', 'KP234567234567234567']) {
		session.me = { id } as Me;
		expect(failover.target('http://192.168.1.12:3000')).toBe('http://192.168.1.12:3000/files/#handover=ticket');
		expect(failover.target(name)).toBe(`${name}/files/`);
	}
	session.me = { id: 'KPATHOME234567234567' } as Me;
	expect(failover.target(name)).toBe(`${name}/files/#handover=ticket`);
	stop();
});
