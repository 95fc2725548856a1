import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { api, ApiError, Unreachable, type FileOutcome, type Receipt } from '$lib/api';
import { SMALL_BYTES } from '$lib/api/pages';
import { sendBody, upload } from '$lib/api/upload';
import { cidOf } from '$lib/content/cid';
import { settings } from './settings.svelte';
import { uploads, type Upload } from './uploads.svelte';

vi.mock('$lib/api/upload');

interface IndexEntry {
	name: string;
	if_absent?: boolean;
	if_match?: string;
}

const DATE = '2019-07-14T00:00:00.000Z';
const until = (check: () => void) => vi.waitFor(check, { timeout: 60_000, interval: 5 });
const untilSums = (sums: Partial<typeof uploads.sums>) => until(() => expect(uploads.sums).toMatchObject(sums));
const tick = () => new Promise((resolve) => setTimeout(resolve));
const stored = ({ name }: IndexEntry): FileOutcome => ({ stored: { name } as Receipt });
const failed = (type: string, status: number): FileOutcome => ({ failed: { type, status, title: type, detail: type } });
const sentAlone = () => vi.mocked(upload).mock.calls.map(([{ name }]) => name);
const item = (name: string): Upload => uploads.items.find((one) => one.name === name)!;

let pages: { path: string; index: IndexEntry[]; bytes: number }[];
const entries = () => pages.flatMap(({ index }) => index);

function answerPages(outcomeOf: (entry: IndexEntry) => FileOutcome | Promise<FileOutcome>): void {
	vi.mocked(sendBody).mockImplementation(async (_method, path, _headers, body, onProgress) => {
		const index: IndexEntry[] = JSON.parse((await body.text()).split('\n')[0]!);
		pages.push({ path, index, bytes: body.size });
		await tick();
		const files = await Promise.all(index.map(outcomeOf));
		onProgress(body.size);
		return { files };
	});
}

/** Pages get no response until the returned function is called. */
function holdPages(): () => void {
	let release = () => {};
	const released = new Promise<void>((resolve) => (release = resolve));
	answerPages((entry) => released.then(() => stored(entry)));
	return release;
}

/** Files that are named by their numbers. They are read at once, so that pages fill alike on every machine. */
function files(count: number, size = 3, prefix = ''): { file: File; name: string }[] {
	return Array.from({ length: count }, (_, number) => {
		const content = new ArrayBuffer(size);
		const file = new File([content], 'f.txt', { lastModified: Date.parse(DATE) });
		file.arrayBuffer = async () => content;
		return { file, name: `${prefix}${number}` };
	});
}

beforeEach(() => {
	pages = [];
	answerPages(stored);
	vi.mocked(upload).mockImplementation(async ({ name }) => ({ name }) as Receipt);
	vi.spyOn(api, 'head').mockResolvedValue(null);
});

afterEach(() => {
	uploads.cancelAll();
	uploads.clear();
	vi.restoreAllMocks();
	vi.resetAllMocks();
	settings.durability = 'quorum';
});

it('gives each file of a page its date, type, condition, durability and receipt', async () => {
	settings.durability = 'all';
	uploads.add(files(20));
	await untilSums({ done: 20 });
	expect(entries()).toContainEqual({ name: '7', size: 3, content_type: 'text/plain', attributes: { mtime: DATE }, if_absent: true });
	for (const { path } of pages) expect(path).toBe('/v1/pages?durability=all');
	for (const { name, receipt } of uploads.items) expect(receipt?.name).toBe(name);
	expect(sentAlone()).toEqual([]);
});

it.each([
	[0, 128],
	[5_000, 16]
])('with a latency of %i ms, pages grow to %i files', async (latencyMs, largest) => {
	let now = 0;
	vi.spyOn(Date, 'now').mockImplementation(() => (now += latencyMs));
	uploads.add(files(800));
	await untilSums({ done: 800 });
	expect(Math.max(...pages.map(({ index }) => index.length))).toBe(largest);
});

it('counts the bytes of the names towards the size of a page', async () => {
	uploads.add(files(40, SMALL_BYTES - 400, 'é'.repeat(200)));
	await untilSums({ done: 40 });
	expect(Math.max(...pages.map(({ bytes }) => bytes))).toBeLessThanOrEqual(1 << 20);
});

it('sends a few files, a larger one and an unreadable one alone', async () => {
	const unreadable = files(1, 3, 'unreadable');
	unreadable[0]!.file.arrayBuffer = () => Promise.reject(new Error('deleted'));
	uploads.add(files(2, 3, 'few'));
	uploads.add([...files(20), ...files(1, SMALL_BYTES + 1, 'large'), ...unreadable]);
	await untilSums({ unfinished: 0 });
	expect(sentAlone().sort()).toEqual(['few0', 'few1', 'large0', 'unreadable0']);
});

it('asks about a taken name, reports a failure, and tries a file over the quota alone', async () => {
	const problems: Record<string, FileOutcome> = { 5: failed('precondition-failed', 412), 6: failed('disk-full', 507), 7: failed('quota-exceeded', 507) };
	answerPages((entry) => (entry.if_absent && problems[entry.name]) || stored(entry));
	vi.mocked(api.head).mockResolvedValue(api.headOf(new Headers({ ETag: '"n.1.9"' })));
	uploads.add(files(20));
	await untilSums({ done: 18, failed: 1 });
	await until(() => expect(uploads.taken).toEqual([item('5')]));
	expect(item('6').error).toContain('no space left');
	uploads.answer('replace');
	await untilSums({ done: 19 });
	expect(entries().at(-1)).toMatchObject({ name: '5', if_match: 'n.1.9' });
	expect(sentAlone()).toEqual(['7']);
});

it('stores fast uploads without a quorum', async () => {
	settings.durability = 'fast';
	answerPages((entry) => (entry.if_absent ? failed('no-quorum', 503) : stored(entry)));
	uploads.add(files(20));
	await untilSums({ done: 20 });
});

it.each([404, 413, 429, 501])('sends three files at a time after a page gets %i', async (status) => {
	answerPages(() => Promise.reject(new ApiError('unknown-problem', status, 'refused')));
	let running = 0;
	let peak = 0;
	vi.mocked(upload).mockImplementation(async ({ name }) => {
		peak = Math.max(peak, ++running);
		await tick();
		running -= 1;
		return { name } as Receipt;
	});
	uploads.add(files(60));
	await untilSums({ done: 60 });
	expect([pages.length, sentAlone().length, peak]).toEqual([2, 60, 3]);
});

it('fails the files of lost responses, gives up on pages, and confirms those files on a retry', async () => {
	answerPages(() => Promise.reject(new Unreachable()));
	uploads.add(files(100));
	await untilSums({ unfinished: 0 });
	const lost = entries().length;
	expect([pages.length, uploads.sums.failed]).toEqual([4, lost]);
	vi.mocked(api.head).mockResolvedValue({ ...api.headOf(new Headers()), size: 3, cid: await cidOf(item('0').file, 4 << 20) });
	vi.spyOn(api, 'copy').mockImplementation(async (_, name) => ({ name }) as Receipt);
	uploads.retryFailed();
	await untilSums({ done: 100 });
	expect(sentAlone()).toHaveLength(100 - lost);
});

it('reads only the files of the next pages, and after a cancel reports those that were sent', async () => {
	const release = holdPages();
	uploads.add(files(500));
	await until(() => expect(pages).toHaveLength(2));
	expect(uploads.items.filter(({ state }) => state !== 'waiting').length).toBeLessThan(40);
	uploads.cancelAll();
	release();
	uploads.add(files(1, 3, 'later'));
	await untilSums({ done: entries().length + 1, unfinished: 0 });
	expect(pages).toHaveLength(2);
});

it('reports a file as stored if it was cancelled too late', async () => {
	answerPages((entry) => {
		if (entry.name === '9') uploads.cancel(item('9'));
		return stored(entry);
	});
	uploads.add(files(20));
	await untilSums({ done: 20 });
});

it('keeps the result of a retry that overtakes the cancelled attempt', async () => {
	const release = holdPages();
	uploads.add(files(20));
	await until(() => expect(pages).toHaveLength(2));
	uploads.cancel(item('9'));
	uploads.retry(item('9'));
	await untilSums({ done: 1 });
	release();
	await untilSums({ done: 20 });
	expect(entries()).toHaveLength(19);
});
