import { afterEach, describe, expect, it, vi } from 'vitest';
import { addBackup, MAX_LISTED, restoreBackup } from './backups';

afterEach(() => {
	vi.unstubAllGlobals();
	vi.useRealTimers();
});

function restoreWith(events: object[]) {
	vi.stubGlobal('fetch', async () => new Response(events.map((event) => `${JSON.stringify(event)}\n`).join('')));
	return restoreBackup({ from: { backup: 'usb' } }, () => {}, new AbortController().signal);
}

describe('a restore from a backup', () => {
	it('lists a bounded number of events', async () => {
		const names = Array.from({ length: MAX_LISTED + 1 }, (_, index) => `file-${index}`);
		const events = names.flatMap((name) => [{ type: 'change', name }, { type: 'failed', name, problem: 'it is damaged' }, { type: 'warning', text: name }]);
		const { changes, problems, warnings } = await restoreWith([...events, { type: 'total' }]);
		expect([changes.length, problems.size, warnings.length]).toEqual([MAX_LISTED, MAX_LISTED, MAX_LISTED]);
	});

	it('counts a kept file by its code', async () => {
		const { kept, problems } = await restoreWith([{ type: 'failed', name: 'a', problem: 'any words', code: 'exists' }, { type: 'total' }]);
		expect([kept, problems.size]).toEqual([1, 0]);
	});

	it('fails without a total', async () => {
		await expect(restoreWith([{ type: 'progress', done: 1, total: 1 }])).rejects.toThrow('interrupted');
		await expect(restoreWith([{ type: 'stopped', problem: 'the disks are full' }])).rejects.toThrow('the disks are full');
	});
});

it('removes a new backup that no machine opens', async () => {
	vi.useFakeTimers();
	const backups = [{ name: 'usb', revision: 1, attempts: [] }];
	const fetch = vi.fn(async () => ({ ok: true, json: async () => ({ backups }) }));
	vi.stubGlobal('fetch', fetch);
	const adding = addBackup({ name: 'usb', target: 'nas:/mnt/usb', secrets: { password: 'secret' } });
	await Promise.all([expect(adding).rejects.toThrow('was not added'), vi.runAllTimersAsync()]);
	expect(fetch).toHaveBeenLastCalledWith('/v1/backups/usb', expect.objectContaining({ method: 'DELETE' }));
});
