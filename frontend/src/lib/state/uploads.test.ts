import { afterEach, describe, expect, it, vi } from 'vitest';
import { api, ApiError, Unreachable, type FileEntry, type Listing, type Receipt } from '$lib/api';
import { upload } from '$lib/api/upload';
import { cidOf } from '$lib/content/cid';
import { settings } from './settings.svelte';
import { uploads } from './uploads.svelte';

vi.mock('$lib/api/upload', () => ({ upload: vi.fn() }));
// Every file goes alone here. paged-uploads.test.ts covers pages.
vi.mock('$lib/api/pages', () => ({ SMALL_BYTES: -1 }));

const receipt = (name: string, acked: number): Receipt => ({
	name, cid: 'c', size: 3, chunks: 1, version: 'n.1.2', created_at: '2026-03-01T00:00:00.000Z', durability: 'quorum',
	replicas: { wanted: 3, acked, nodes: ['a', 'b', 'c'].slice(0, acked), queued: [] }
});
const body = new File(['abc'], 'f.txt', { type: 'text/plain', lastModified: Date.UTC(2019, 6, 14) });
const until = (check: () => void) => vi.waitFor(check, { timeout: 60_000, interval: 5 });

/** A node that has the bytes already; `answers` to each copy, in order. */
async function node(answers: Response[]) {
	const cid = await cidOf(body, 4 << 20, {});
	const copies: { body: unknown; match: string | null }[] = [];
	vi.stubGlobal('fetch', async (path: string, init: RequestInit = {}) => {
		if (init.method === 'HEAD') return new Response(null, { headers: { 'Content-Length': '3', ETag: '"n.1.1"', 'Kepler-Cid': cid } });
		expect(path).toBe('/v1/copy');
		copies.push({ body: JSON.parse(String(init.body)), match: new Headers(init.headers).get('If-Match') });
		return answers.shift() ?? new Response(null, { status: 500 });
	});
	return { cid, copies };
}
const json = (value: unknown, status = 200) => new Response(JSON.stringify(value), { status, headers: { 'Content-Type': 'application/json' } });
const problem = (type: string, status: number) => json({ type, title: type, status, detail: `it is ${type}` }, status);

describe('an upload that is tried again', () => {
	afterEach(() => {
		vi.unstubAllGlobals();
		vi.mocked(upload).mockReset();
		uploads.cancelAll();
		uploads.clear();
		settings.durability = 'quorum';
	});

	it('is done only with a receipt for the durability that was asked for, without sending its bytes again', async () => {
		vi.mocked(upload).mockRejectedValue(new ApiError('no-quorum', 503, '2 of the 3 needed replicas answered'));
		const { cid, copies } = await node([problem('no-quorum', 503), json(receipt('r/f.txt', 3))]);
		const stored: Receipt[] = [];
		const stop = uploads.whenStored((r) => stored.push(r));
		uploads.add([{ file: body, name: 'r/f.txt' }]);
		const item = uploads.items.at(-1)!;
		await until(() => expect(item.state).toBe('failed'));

		// Its bytes are there, the owner is still away.
		uploads.retry(item);
		await until(() => expect(copies).toHaveLength(1));
		await until(() => expect([item.state, item.error]).toEqual(['failed', expect.stringContaining('Too few')]));
		expect([item.receipt, stored]).toEqual([null, []]);

		uploads.retry(item);
		await until(() => expect(item.state).toBe('done'));
		expect(item.receipt?.replicas.acked).toBe(3);
		expect(item.skipped).toBe(true);
		expect(stored).toEqual([item.receipt]);
		expect(copies[1]).toEqual({ body: { cid, content_type: 'text/plain', attributes: { mtime: '2019-07-14T00:00:00.000Z' }, to: 'r/f.txt', durability: item.durability }, match: '"n.1.1"' });
		expect(upload).toHaveBeenCalledTimes(1);
		stop();
	});

	it('replaces its own content without a question, for a member who may not copy by CID', async () => {
		vi.mocked(upload).mockRejectedValueOnce(new Unreachable());
		vi.mocked(upload).mockImplementation(async ({ name, over }) => {
			if (over !== 'n.1.1') throw new ApiError('precondition-failed', 412, 'it is there');
			return receipt(name, 3);
		});
		await node([problem('not-found', 404)]);
		uploads.add([{ file: body, name: 'r/f.txt' }]);
		const item = uploads.items.at(-1)!;
		await until(() => expect(item.state).toBe('failed'));
		uploads.retry(item);
		await until(() => expect(['done', 'taken']).toContain(item.state));
		expect(item.state).toBe('done');
	});

	it('sends its bytes after all where what was there is gone or replaced, or nobody else can be asked and none needs to be', async () => {
		const answers = [['quorum', problem('precondition-failed', 412)], ['quorum', problem('not-found', 404)], ['fast', problem('no-quorum', 503)]] as const;
		for (const [durability, answer] of answers) {
			settings.durability = durability;
			vi.mocked(upload).mockReset().mockRejectedValueOnce(new Unreachable()).mockResolvedValueOnce(receipt('r/g.txt', 2));
			const { copies } = await node([answer]);
			uploads.add([{ file: body, name: 'r/g.txt' }]);
			const item = uploads.items.at(-1)!;
			await until(() => expect(item.state).toBe('failed'));
			uploads.retry(item);
			await until(() => expect(item.state).toBe('done'));
			expect([copies.length, item.skipped, item.receipt?.replicas.acked]).toEqual([1, false, 2]);
			expect(upload).toHaveBeenCalledTimes(2);
		}
	});
});

describe('a fast upload whose conditional write gets 503', () => {
	afterEach(() => {
		vi.unstubAllGlobals();
		vi.mocked(upload).mockReset();
		uploads.cancelAll();
		uploads.clear();
		settings.durability = 'quorum';
	});

	it.each([
		['asks if the node knows the name', 'no-quorum', 200, 'taken'],
		['is stored if the node does not know the name', 'no-quorum', 503, 'done'],
		['keeps its condition if the node is only overloaded', 'overloaded', 503, 'failed']
	])('%s', async (_, kind, status, state) => {
		settings.durability = 'fast';
		vi.stubGlobal('fetch', async () => new Response(null, { status, headers: { ETag: '"n.1.9"' } }));
		vi.mocked(upload).mockImplementation(async ({ name, over }) => (over === undefined ? receipt(name, 1) : Promise.reject(new ApiError(kind, 503, kind))));
		uploads.add([{ file: body, name: 'f.txt' }]);
		await until(() => expect(uploads.items[0]?.state).toBe(state));
	});
});

describe('thousands of uploads', () => {
	afterEach(() => {
		vi.mocked(upload).mockReset();
		vi.unstubAllGlobals();
		uploads.cancelAll();
		uploads.clear();
	});

	it('are added up, and those that failed can be tried again', async () => {
		let broken = true;
		vi.mocked(upload).mockImplementation(({ name }) => (broken && name.endsWith('7') ? Promise.reject(new Error('broken')) : Promise.resolve(receipt(name, 3))));
		const began = process.cpuUsage();
		uploads.add(Array.from({ length: 10_000 }, (_, i) => ({ file: body, name: `m/${i}` })));
		expect(uploads.sums).toMatchObject({ count: 10_000, unfinished: 10_000, total: 30_000, sent: 0 });
		await until(() => expect(uploads.sums).toMatchObject({ unfinished: 0, failed: 1_000, done: 9_000, total: 27_000, sent: 27_000 }));
		// Where every change were added up by itself, it would be minutes.
		expect(process.cpuUsage(began).user / 1_000).toBeLessThan(4_000);
		expect(uploads.ordered[0]?.state).toBe('failed');
		broken = false;
		vi.stubGlobal('fetch', () => Promise.resolve(new Response(null, { status: 404 })));
		uploads.retryFailed();
		await until(() => expect(uploads.sums).toMatchObject({ unfinished: 0, failed: 0, done: 10_000 }));
	});

	it.each([false, true])('replace later collisions only if the user chose that: %s', async (includesLater) => {
		const there = new Set(['t/a', 't/c']);
		vi.stubGlobal('fetch', () => Promise.resolve(new Response(null, { headers: { 'Content-Length': '9', ETag: '"n.1.9"', 'Kepler-Cid': 'old' } })));
		let late = () => {};
		vi.mocked(upload).mockImplementation(async ({ name, over }) => {
			if (name === 't/c' && over === null) await new Promise<void>((resolve) => (late = resolve));
			if (there.has(name) && over !== 'n.1.9') throw new ApiError('precondition-failed', 412, 'it is there');
			return receipt(name, 3);
		});
		uploads.add(['a', 'b', 'c'].map((name) => ({ file: body, name: `t/${name}` })));
		await until(() => expect(uploads.taken.map((item) => item.name)).toEqual(['t/a']));
		await until(() => expect(uploads.sums.done).toBe(1));
		uploads.answer('replace', includesLater);
		await until(() => expect(uploads.sums.done).toBe(2));
		late();
		if (!includesLater) {
			await until(() => expect(uploads.taken.map((item) => item.name)).toEqual(['t/c']));
			uploads.answer('replace');
		}
		await until(() => expect(uploads.sums).toMatchObject({ done: 3, unfinished: 0 }));
		expect(uploads.taken).toEqual([]);
	});
});

describe('a camera roll', () => {
	afterEach(() => {
		vi.mocked(upload).mockReset();
		vi.restoreAllMocks();
	});

	/** An empty node. Returns a function that uploads photos with these contents, all named alike, and reports what was sent. */
	function emptyNode() {
		const files: FileEntry[] = [];
		vi.spyOn(api, 'list').mockImplementation(async ({ prefix = '' }) => ({ files: files.filter(({ name }) => name.startsWith(prefix)) }) as Listing);
		vi.spyOn(api, 'head').mockImplementation(async (wanted) => {
			const file = files.find(({ name }) => name === wanted);
			return file ? { ...api.headOf(new Headers()), size: file.size, cid: file.cid } : null;
		});
		return async (...contents: string[]) => {
			const sent: string[] = [];
			vi.mocked(upload).mockImplementation(async ({ name, body }) => {
				files.push({ name, size: body.size, cid: await cidOf(body, 4 << 20) } as FileEntry);
				sent.push(name);
				return receipt(name, 3);
			});
			uploads.cancelAll();
			uploads.clear();
			uploads.add(contents.map((content) => ({ file: new File([content], 'image.jpg'), name: 'image.jpg' })));
			await until(() => expect(uploads.unfinished).toBe(uploads.taken.length));
			return { sent: sent.sort(), present: uploads.sums.present, asked: uploads.taken.length };
		};
	}

	it('keeps all photos of one name, and sends only new ones the second time', async () => {
		const choose = emptyNode();
		expect(await choose('a', 'b', 'c')).toEqual({ sent: ['image (1).jpg', 'image (2).jpg', 'image.jpg'], present: 0, asked: 0 });
		expect(await choose('d', 'c', 'b', 'a')).toEqual({ sent: ['image (3).jpg'], present: 3, asked: 0 });
		expect(await choose('d')).toEqual({ sent: [], present: 1, asked: 0 });
	});

	it('asks about a different photo with the same name and size', async () => {
		const choose = emptyNode();
		await choose('a');
		expect(await choose('b')).toEqual({ sent: [], present: 0, asked: 1 });
	});
});
