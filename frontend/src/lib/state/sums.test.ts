import { afterEach, describe, expect, it, vi } from 'vitest';
import { into } from './placing';
import { Sums } from './sums.svelte';

const file = (name: string, size = 1, day = 1) => ({ name, cid: 'c', size, created_at: `2026-03-0${day}T00:00:00.000Z`, etag: '"e"', conflicts: 0 });

/** A node with these files, which gives a thousand at a time; and how often it was asked. */
function node(files: ReturnType<typeof file>[]) {
	files.sort((a, b) => (a.name < b.name ? -1 : 1));
	const fetch = vi.fn((path: string) => {
		const query = new URLSearchParams(path.split('?')[1]);
		const after = query.get('after') ?? '';
		const left = files.filter((f) => f.name.startsWith(query.get('prefix') ?? '') && f.name > after);
		if (path.startsWith('/v1/sizes')) {
			const folders = left.slice(0, 20_000).map(({ name, size }) => ({ folder: name.slice(0, 2), files: 1, bytes: size }));
			return Promise.resolve(Response.json({ folders, next: left[19_999]?.name }));
		}
		const page = left.slice(0, 1_000);
		return Promise.resolve(new Response(JSON.stringify({ files: page, prefixes: [], ...(left.length > 1_000 ? { next: page.at(-1)?.name } : {}) })));
	});
	vi.stubGlobal('fetch', fetch);
	return fetch;
}

describe('what is in the folders of a folder', () => {
	afterEach(() => void vi.unstubAllGlobals());

	it('is added up through all that is below each, without counting the markers of folders', async () => {
		node([file('a/x/1', 10, 2), file('a/x/deep/2', 5, 3), file('a/x/deep/', 0, 1), file('a/y/', 0, 4), file('a/top', 99, 5)]);
		const sums = new Sums('a/');
		await sums.read();
		expect(Object.fromEntries(sums.of)).toEqual({
			'a/x/': { files: 2, size: 15, newest: Date.UTC(2026, 2, 3) },
			'a/y/': { files: 0, size: 0, newest: Date.UTC(2026, 2, 4) }
		});
	});

	it('comes from the node for a folder that fills more than a page', async () => {
		const many = (folder: string, count: number) => Array.from({ length: count }, (_, i) => file(`${folder}/${String(i).padStart(6, '0')}`));
		let fetch = node([...many('a', 600), ...many('b', 50_000), ...many('c', 700)]);
		const sums = new Sums('');
		await sums.read();
		expect([...sums.of].map(([name, { files }]) => [name, files])).toEqual([['a/', 600], ['c/', 700], ['b/', 50_000]]);
		expect(fetch).toHaveBeenCalledTimes(3 + 3);
		fetch = node(['a', 'b', 'c', 'd', 'e', 'f'].flatMap((folder) => many(folder, 2_500)));
		const large = new Sums('');
		await large.read();
		expect([...large.of.values()]).toEqual(Array(6).fill({ files: 2_500, size: 2_500 }));
		expect(fetch).toHaveBeenCalledTimes(4 + 1);
	});

	it('is left out, not shown too small, for a folder beyond the limit', async () => {
		const endless = { files: [file('a/1')], folders: [{ folder: 'a/', files: 1, bytes: 1 }], next: 'a/1' };
		vi.stubGlobal('fetch', async () => Response.json(endless));
		const sums = new Sums('');
		await sums.read();
		expect(sums.of.size).toBe(0);
	});
});

describe('the way into a folder', () => {
	it('leaves out what is there already, and never takes a folder into itself', () => {
		expect(into(['a/f', 'a/d/', 'x/g'], 'a/')).toEqual([{ from: 'x/g', to: 'a/g' }]);
		expect(into(['a/d/', 'a/f'], 'a/d/e/')).toEqual([{ from: 'a/f', to: 'a/d/e/f' }]);
		expect(into(['a/d/', 'a/f'], '')).toEqual([{ from: 'a/d/', to: 'd/' }, { from: 'a/f', to: 'f' }]);
	});
});
