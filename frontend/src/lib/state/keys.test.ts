import { afterEach, expect, it, vi } from 'vitest';
import { api, type KeyInfo } from '$lib/api';
import { KeyList } from './keys.svelte';

const key = (prefix: string, number: number): KeyInfo => ({
	id: prefix + String(number).padStart(18, 'A').replaceAll(/[01]/g, 'B').replaceAll('8', 'C').replaceAll('9', 'D'),
	name: `${prefix} ${number}`, kind: prefix === 'KP' ? 'key' : 'link', grants: [{ right: 'read', on: `folder-${number}/` }],
	made_by: 'root', is_device: false, created_at: new Date(number * 1000).toISOString()
});

/** Answers like a node that knows these, a few at a time. */
function serve(all: KeyInfo[], size: number) {
	all.sort((a, b) => (a.id < b.id ? -1 : 1));
	return vi.spyOn(api.access, 'keys').mockImplementation((after) => {
		const left = all.filter(({ id }) => after === null || id > after);
		const keys = left.slice(0, size);
		return Promise.resolve({ keys, next: left.length > size ? (keys.at(-1)?.id ?? null) : null });
	});
}
afterEach(() => vi.restoreAllMocks());

const unique = (keys: KeyInfo[]) => [...new Map(keys.map((one) => [one.id, one])).values()];

it('keys are there first however many links there are, none is there twice, and the rest is read when it is asked for', async () => {
	const links = unique(Array.from({ length: 400 }, (_, i) => key('KL', 20_000 + 7 * i)));
	const keys = unique([2, 3, 4].map((i) => key('KP', i)));
	const asked = serve([...links, ...keys], 20);
	const list = new KeyList();
	await list.load();
	expect(list.items.slice(0, 3).map(({ kind }) => kind)).toEqual(['key', 'key', 'key']);
	expect([list.more, list.loading, asked.mock.calls.length]).toEqual([true, false, 10]);
	while (list.more) await list.readMore();
	expect(new Set(list.items.map(({ id }) => id)).size).toBe(links.length + keys.length);
	expect(list.items.length).toBe(links.length + keys.length);
	await list.load();
	expect(list.items.length).toBe(9 * 20 + 3);
});

it('they are found by name, folder and id, the newest first', async () => {
	serve([key('KP', 2), key('KP', 3), key('KL', 25)], 100);
	const list = new KeyList();
	await list.load();
	expect([list.rows.map(({ name }) => name), list.more]).toEqual([['KL 25', 'KP 3', 'KP 2'], false]);
	list.filter = 'Folder-2';
	expect(list.rows.map(({ name }) => name)).toEqual(['KL 25', 'KP 2']);
});
