import { describe, expect, it, vi } from 'vitest';
import type { FileEntry } from '$lib/api';
import { EVENT_KINDS } from '$lib/api/events';
import { describe as words, type Entry } from './activity.svelte';
import { Folder } from './folder.svelte';
import { Selection } from './selection.svelte';
import { settings } from './settings.svelte';
import { Upload } from './uploads.svelte';

const file = (name: string, size: number, day: number, content_type?: string): FileEntry => ({
	name, cid: 'c', size, created_at: `2026-03-0${day}T00:00:00.000Z`, etag: '"e"', conflicts: 0, ...(content_type ? { content_type } : {})
});

describe('a folder', () => {
	const folder = new Folder('a/');
	folder.files = [file('a/one', 1, 3, 'text/plain'), file('a/Three', 30, 1), file('a/two', 20, 2, 'image/png')];
	folder.prefixes = ['a/x/', 'a/y one/'];
	const names = () => folder.rows.map((row) => row.label);

	it('lists its folders first, and names as people sort them', () => {
		expect(names()).toEqual(['x', 'y one', 'one', 'Three', 'two']);
		const photos = new Folder('');
		photos.files = ['IMG_10.jpg', 'IMG_2.jpg', 'apple.jpg', 'Äpfel.jpg'].map((name) => file(name, 1, 1));
		expect([photos.rows.map((row) => row.label), photos.layout, folder.layout]).toEqual([['Äpfel.jpg', 'apple.jpg', 'IMG_2.jpg', 'IMG_10.jpg'], 'grid', 'list']);
	});

	it('is sorted by what was asked for, the largest and the newest first', () => {
		settings.sortBy('size');
		expect(names().slice(2)).toEqual(['Three', 'two', 'one']);
		settings.sortBy('modified');
		expect(names().slice(2)).toEqual(['one', 'two', 'Three']);
		settings.sortBy('modified');
		expect(names().slice(2)).toEqual(['Three', 'two', 'one']);
		settings.sortBy('name', true);
		expect(names()).toEqual(['y one', 'x', 'two', 'Three', 'one']);
		settings.sortBy('name');
	});

	it("is sorted by the files' own dates where they have valid ones", () => {
		const dated = new Folder('');
		const mtimes = { new: '2026-03-05T00:00:00.123456789Z', odd: 'draft 1', old: '1965-01-01T00:00:00+02:00' };
		dated.files = Object.entries(mtimes).map(([name, mtime]) => ({ ...file(name, 1, 2), attributes: { mtime } }));
		settings.sortBy('modified', false);
		expect(dated.rows.map((row) => row.name)).toEqual(['old', 'odd', 'new']);
		settings.sortBy('name');
	});

	it('shows its own matches at once, and then those that the node finds below it', async () => {
		const fetch = vi.fn(async (path: string) => Response.json({ files: [file(`a/x/${new URLSearchParams(path.split('?')[1]).get('q')}`, 1, 1)], prefixes: [] }));
		vi.stubGlobal('fetch', fetch);
		folder.filter = 'O';
		folder.filter = 'ÓNE ';
		expect(names()).toEqual(['y one', 'one']);
		await vi.waitFor(() => expect(folder.rows).toMatchObject([{ label: 'ÓNE', parent: 'x/' }]), { timeout: 10_000 });
		expect(fetch).toHaveBeenCalledTimes(1);
		folder.searchesSubfolders = false;
		expect(names()).toEqual(['y one', 'one']);
		folder.filter = 'a/';
		expect(names()).toEqual([]);
		folder.filter = '';
		vi.unstubAllGlobals();
	});

	it('has a selection that Shift extends', () => {
		const selection = new Selection(folder);
		selection.toggle('a/Three');
		selection.toggle('a/y one/', true);
		expect(selection.names).toEqual(['a/y one/', 'a/one', 'a/Three']);
		selection.toggle('a/one', true);
		expect([selection.names, selection.isAll]).toEqual([['a/Three'], false]);
	});
});

describe('an upload', () => {
	it('measures its rate over the last seconds, and finishes when all is sent', () => {
		const upload = new Upload(1, new File([new Uint8Array(10_000)], 'f'), 'f', 'quorum');
		for (let ms = 1; ms <= 4_001; ms += 250) upload.progress((ms - 1) * 2, ms);
		expect(upload.rate).toBeCloseTo(2_000, 0);
		upload.progress(10_000, 5_000);
		expect(upload.state).toBe('finishing');
		upload.reset();
		expect([upload.sent, upload.rate, upload.error]).toEqual([0, 0, null]);
	});

	it('never claims more than the file has: what is sent has headers too', () => {
		const upload = new Upload(1, new File(['four'], 'f'), 'f', 'quorum');
		upload.progress(700, 1);
		expect(upload.sent).toBe(4);
	});
});

describe('every event', () => {
	it('keeps a key\'s id out of the text, for the log to look up', () => {
		const written = { type: 'written', name: 'f', version: 'a.00.1', deleted: false, by: 'KPABC' } as const;
		expect(words(written)).toMatchObject({ text: 'Saved f', write: { caller: 'KPABC' } });
	});

	it('has words', () => {
		const event = {
			node: 'n', status: 'dead', name: 'f', version: 'v', deleted: false, chunks: 2, bytes: 3, cid: 'c', number: 1, members: ['n'],
			ready: true, from: 'a', to: 'b', checked: 4, bad: 1, left_chunks: 1, missed: 2
		};
		for (const type of Object.keys(EVENT_KINDS)) {
			const said = words({ ...event, ...(type === 'health' ? { status: 'ok' } : {}), type } as never) as Entry;
			expect(said.text.length, type).toBeGreaterThan(5);
			expect(said.text, type).not.toContain('undefined');
		}
	});
});
