import { afterEach, expect, test, vi } from 'vitest';
import { failover } from './failover.svelte';
import { live } from './live.svelte';

afterEach(() => {
	vi.useRealTimers();
	vi.unstubAllGlobals();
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
