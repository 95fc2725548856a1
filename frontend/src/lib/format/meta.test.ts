import { describe, expect, it } from 'vitest';
import { modeAttributes, modified, withPinnedDate } from './meta';

const WRITTEN = '2026-03-01T12:00:00.000Z';

describe('the metadata of S3 clients', () => {
	it.each<[Record<string, string>, number]>([
		[{ 'meta.mtime': '1500000000.25' }, 1_500_000_000_250],
		[{ 'meta.mtime': '2017-07-14T04:40:00+02:00' }, 1_500_000_000_000],
		[{ 'meta.s3cmd-attrs': 'atime:1/mtime:1500000000/uid:0' }, 1_500_000_000_000],
		[{ 'meta.mc-attrs': 'mtime:1500000000#25' }, 1_500_000_000_000],
		[{ 'meta.mtime': '1', mtime: '2017-07-14T02:40:00Z' }, 1_500_000_000_000],
		[{ 'meta.mtime': '1500000000000' }, Date.parse(WRITTEN)],
		[{ 'meta.mtime': '' }, Date.parse(WRITTEN)]
	])('dates a file with %j', (attributes, time) => {
		expect(modified({ attributes, created_at: WRITTEN })).toBe(time);
	});

	it.each<[Record<string, string>, string | undefined]>([
		[{ 'meta.mode': '100640' }, '640'],
		[{ 'meta.mode': '36333' }, '755'],
		[{ 'meta.mode': '0644' }, '644'],
		[{ 'meta.s3cmd-attrs': 'mode:33152/mtime:1' }, '600'],
		[{ 'meta.mode': '33188', mode: '600' }, '600'],
		[{ 'meta.mode': '41471' }, undefined],
		[{ 'meta.mode': '2' }, undefined]
	])('keeps the mode of a file with %j', (attributes, mode) => {
		expect(modeAttributes(attributes).mode).toBe(mode);
	});
});

describe('withPinnedDate', () => {
	it('dates an undated file by its write', () => {
		expect(withPinnedDate({ created_at: WRITTEN })).toEqual({ mtime: WRITTEN, 'kepler.pinned': WRITTEN });
	});

	it.each<Record<string, string>>([{ 'meta.mtime': '1' }, { mtime: 'soon' }, { full: 'é'.repeat(4090) }])('leaves dated or full attributes: %#', (attributes) => {
		expect(withPinnedDate({ created_at: WRITTEN, attributes })).toEqual(attributes);
	});
});
