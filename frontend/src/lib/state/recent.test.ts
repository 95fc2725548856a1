import { afterEach, expect, it, vi } from 'vitest';
import { readRecent } from './recent';

afterEach(() => vi.unstubAllGlobals());

const saved = (name: string, day: number) => ({ file: { name }, saved_at: `2026-03-0${day}T12:00:00Z` });
const read = () => readRecent(1, () => true, new AbortController().signal);

it('reads past empty pages, and merges pages that overlap', async () => {
	const pages = [{ files: [saved('a', 1)], next: '1' }, { files: [], next: '2' }, { files: [saved('b', 2), saved('a', 1)] }];
	vi.stubGlobal('fetch', async () => Response.json(pages.shift()));
	expect(await read()).toEqual({ files: [saved('b', 2), saved('a', 1)], hasMore: false });
});

it('stops after ten pages without a result', async () => {
	vi.stubGlobal('fetch', vi.fn(async () => Response.json({ files: [], next: 'more' })));
	expect(await read()).toEqual({ files: [], hasMore: true });
	expect(fetch).toHaveBeenCalledTimes(10);
});
