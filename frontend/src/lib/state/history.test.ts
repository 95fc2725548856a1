import { afterEach, describe, expect, it, vi } from 'vitest';
import { api, type RestoreLine } from '$lib/api';
import { copyName, filesAndFolders, pastHref, period } from '$lib/format/history';
import { grouped, readPast, readTrash } from './history';
import { Remote } from './remote.svelte';
import { MOST_EXAMPLES, plan, restoreFile } from './restoring';
import { toasts } from './toasts.svelte';

const { signal } = new AbortController();
const counts = { created: 0, replaced: 0, deleted: 0, unchanged: 0, failed: 0, bytes: 0 };
const started = (at: string): RestoreLine => ({ type: 'started', at, as_of: 'pinned' });
const progress = (done: number, after: string): RestoreLine => ({ type: 'progress', done, total: 10, after, counts });
const failed = (name: string): RestoreLine => ({ type: 'failed', name, problem: 'it changed' });
const change = (action: 'create' | 'delete', name: string): RestoreLine => ({ type: 'change', action, name, version: 'v', size: 1 });
const CURSOR = { cursor: 'c1' };
const TOTAL: RestoreLine = { type: 'total', counts };

/** A node that gives these answers in order, arrays as JSON lines. Returns the requests that it gets. */
function node(...answers: unknown[]): { path: string; body: unknown }[] {
	const requests: { path: string; body: unknown }[] = [];
	vi.stubGlobal('fetch', (path: string, { body }: RequestInit) => {
		requests.push({ path, body: body ? JSON.parse(String(body)) : null });
		const answer = answers.shift() ?? [];
		return Promise.resolve(new Response([answer].flat().map((line) => `${JSON.stringify(line)}\n`).join('')));
	});
	return requests;
}

afterEach(() => {
	vi.useRealTimers();
	vi.unstubAllGlobals();
});

describe('a restore', () => {
	it('resumes at the same point in history, and counts each failure once', async () => {
		vi.useFakeTimers();
		const requests = node(
			[started('first'), failed('a/1'), progress(4, 'a/4'), failed('a/5'), { type: 'stopped', problem: 'no majority' }],
			[started('second'), failed('a/5'), progress(3, 'a/7'), TOTAL]
		);
		const seen: number[] = [];
		const restored = api.restore.run({ name: 'a/', as_of: '2h ago' }, ({ done }) => seen.push(done));
		await vi.advanceTimersByTimeAsync(2_000);
		expect(await restored).toEqual({ startedAt: 'first', failed: 2, kept: new Set(), problems: new Map([['a/1', new Error('it changed')], ['a/5', new Error('it changed')]]) });
		expect(requests[1]?.body).toEqual({ name: 'a/', as_of: 'pinned', after: 'a/4' });
		expect(seen).toEqual([4, 7]);
	});

	it('fails if no response ends with a total', async () => {
		vi.useFakeTimers();
		const requests = node([started('first')]);
		const restored = api.restore.run({ name: 'a/' }).catch(String);
		await vi.advanceTimersByTimeAsync(60_000);
		expect(await restored).toMatch(/interrupted/);
		expect(requests).toHaveLength(6);
	});

	it('of one file reports its failure', async () => {
		node([started('now'), failed('a.txt'), TOTAL]);
		await restoreFile({ name: 'a.txt', version: 'v', cid: 'c', size: 1, created_at: '' }, 'back');
		expect(toasts.items.at(-1)?.text).toBe('Restore a.txt: it changed');
	});

	it('from the trash leaves a new file of the same name alone', async () => {
		const requests = node({});
		await restoreFile({ name: 'a.txt', version: 'v', cid: 'c', size: 1, created_at: '' }, 'back', true);
		expect(requests.map(({ path }) => path)).toEqual(['/v1/files/a.txt']);
		expect(toasts.items.at(-1)?.text).toBe('Restore a.txt: there is a new file of that name already');
	});
});

describe('the preview of a restore', () => {
	it('names a deleted file that comes after many restored ones', async () => {
		const many = Array.from({ length: MOST_EXAMPLES + 1 }, (_, i) => change('create', `a/${i}`));
		const requests = node(CURSOR, [started('now'), change('create', 'a/'), ...many, change('delete', 'a/z'), failed('a/y'), TOTAL]);
		const { totals, examples, failure } = await plan({ name: 'a/' }, () => {}, signal);
		expect(requests[1]?.body).toEqual({ name: 'a/', dry_run: true });
		expect(totals.create).toEqual({ files: MOST_EXAMPLES + 1, folders: 1 });
		expect([examples.create.length, examples.delete[0]?.name, failure?.count]).toEqual([MOST_EXAMPLES, 'a/z', 1]);
	});

	it('does not call the restored folder deleted', async () => {
		node(CURSOR, [started('now'), change('delete', 'a/'), change('delete', 'a/1'), TOTAL]);
		expect(await plan({ name: 'a/' }, () => {}, signal)).toMatchObject({ totals: { delete: { files: 1, folders: 0 } }, endsLinks: true, cursor: 'c1' });
	});

	it('is refused if it is incomplete', async () => {
		node(CURSOR, [started('now'), change('create', 'a/1')]);
		await expect(plan({ name: 'a/' }, () => {}, signal)).rejects.toThrow('interrupted');
	});
});

describe('listings', () => {
	const deleted = (name: string, day: number) => ({ name, ended: { at: `2026-03-0${day}T00:00:00Z`, reason: 'deleted' } });
	const names = ({ entries }: { entries: { name: string }[] }) => entries.map(({ name }) => name);

	it('of a small trash start with the latest delete', async () => {
		node({ files: [deleted('a/', 3), deleted('a/1', 1), deleted('a/b/2', 2)] });
		expect(names(await readTrash('a/', signal))).toEqual(['a/b/2', 'a/1']);
	});

	it('of the trash show a deleted folder as one row', async () => {
		const many = (prefix: string, length: number) => Array.from({ length }, (_, i) => deleted(`${prefix}${i}`, 2));
		node({ files: [...many('a/', 11), deleted('a/b/c/', 1), ...many('a/b/c/d/', 6), ...many('a/b/c/e/', 5), deleted('a/f/1', 3)] });
		const rows = grouped('a/', (await readTrash('a/', signal)).entries);
		expect([rows.length, rows[0]?.name]).toEqual([13, 'a/f/1']);
		expect(rows.at(-1)).toMatchObject({ name: 'a/b/c/', files: 11, ended: { at: '2026-03-02T00:00:00Z' } });
	});

	it('of a large trash go by folder, a page at a time', async () => {
		const requests = node({ files: [], next: 'a/b/9' }, { files: [deleted('a/1', 1)], prefixes: ['a/b/'], next: 'a/b/' }, { files: [], prefixes: ['a/c/'] });
		const list = await readTrash('a/', signal, await readTrash('a/', signal));
		expect([names(list), list.next, list.byFolder]).toEqual([['a/b/', 'a/c/', 'a/1'], null, true]);
		expect(requests[2]?.path).toBe('/v1/trash?prefix=a%2F&delimiter=%2F&after=a%2Fb%2F&limit=1000');
	});

	it('of the past know the version of each file', async () => {
		node({ files: [{ name: 'a/', etag: '"n.1.1"' }, { name: 'a/1', etag: '"n.1.2"' }] });
		expect((await readPast('a/', 'a/monday', signal)).entries.map(({ file }) => file?.version)).toEqual(['n.1.2']);
	});

	it('of the past gather the inexact names of all pages', async () => {
		node(...['a/1', 'a/2'].map((name) => ({ files: [], next: name, inexact: [{ name, problem: 'thinned' }] })));
		const list = await readPast('a/', '2h ago', signal, await readPast('a/', '2h ago', signal));
		expect([...list.inexact.keys()]).toEqual(['a/1', 'a/2']);
	});

	it('of snapshots include the incomplete ones', async () => {
		node({ snapshots: [{ name: 'b', created_at: '2026-03-02T00:00:00Z' }], incomplete: [{ name: 'a', created_at: '2026-03-01T00:00:00Z' }] });
		expect((await api.history.snapshots('a/')).map(({ name, isComplete }) => [name, isComplete])).toEqual([
			['a', false],
			['b', true]
		]);
	});

	it('ignore the late answer to a cancelled request', async () => {
		let answer: (value: string) => void = () => {};
		const remote = new Remote(() => new Promise<string>((resolve) => (answer = resolve)));
		const first = remote.load();
		await remote.load(() => Promise.resolve('new'));
		answer('old');
		await first;
		expect(remote.value).toBe('new');
	});
});

it('history is put in plain words', () => {
	expect([604_800, 86_400, 129_600, 90].map(period)).toEqual(['7 days', '1 day', '36 hours', '90 seconds']);
	expect([filesAndFolders(1, 0), filesAndFolders(0, 2), filesAndFolders(3, 1)]).toEqual(['1 file', '2 folders', '3 files and 1 folder']);
	const time = new Date(2026, 2, 1, 14, 30).getTime();
	expect(['a/b.txt', 'a/v1.2/', '.profile'].map((name) => copyName(name, time))).toEqual(['a/b (2026-03-01 14.30).txt', 'a/v1.2 (2026-03-01 14.30)/', '.profile (2026-03-01 14.30)']);
	expect(pastHref('a b/', 'a b/x&y')).toBe('/files/a%20b?at=a%20b%2Fx%26y');
});
