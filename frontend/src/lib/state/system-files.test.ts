import { afterEach, expect, it, vi } from 'vitest';
import { isSystemFile } from '$lib/format/system-files';
import { readRecent } from './recent';
import { MAX_SKIPPED_PAGES, Search } from './search.svelte';

afterEach(() => vi.unstubAllGlobals());

it('tells system files from names that people choose', () => {
	const system = ['._a.jpg', 'a/.DS_Store', 'THUMBS.DB', '~$port.docx', '.~lock.a.odt#', '__MACOSX/', 'a/@eaDir/b.jpg/thumb.jpg'];
	const own = ['.bashrc', '.git/', 'a._b', 'my desktop.ini', 'desktop.ini.txt', '~$500 budget.txt', 'lost+found/', '.directory/a', 'a.xmp'];
	expect([...system, ...own].filter((name) => isSystemFile(name))).toEqual(system);
	expect(isSystemFile('.Trashes/a.jpg', '.Trashes/')).toBe(false);
});

it.each([
	[2, 'a.jpg'],
	[MAX_SKIPPED_PAGES + 1, '._a.jpg']
])('a search behind %i pages of system files ends at %s', async (pages, last) => {
	let requests = 0;
	vi.stubGlobal('fetch', async () => Response.json({ files: [{ name: requests++ < pages ? '._a.jpg' : 'a.jpg' }], next: 'more' }));
	const search = new Search();
	search.start('a', '');
	await search.repeat();
	expect(search.found?.files.at(-1)?.name).toBe(last);
});

it('system files do not crowd others out of Recent', async () => {
	const system = Array.from({ length: 1_000 }, (_, index) => ({ file: { name: `._${index}` } }));
	const pages = [{ files: system, next: '1' }, { files: [{ file: { name: 'a.jpg' } }] }];
	vi.stubGlobal('fetch', async () => Response.json(pages.shift()));
	const { files } = await readRecent(1, () => true, new AbortController().signal);
	expect(files).toHaveLength(1_001);
});
