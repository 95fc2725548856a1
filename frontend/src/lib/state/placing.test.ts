import { afterEach, expect, it, vi } from 'vitest';
import { api, ApiError, type Listing, type Receipt } from '$lib/api';
import { into, place } from './placing';
import { toasts } from './toasts.svelte';

const messages = () => toasts.items.map(({ tone, text }) => `${tone}: ${text}`);

afterEach(() => {
	vi.restoreAllMocks();
	toasts.clear();
});

it('gives entries with the same base name different targets', () => {
	const targets = (...names: string[]) => into(names, 'to/').map((step) => step.to);
	expect(targets('a/f.txt', 'b/f.txt', 'c/f (1).txt')).toEqual(['to/f.txt', 'to/f (2).txt', 'to/f (1).txt']);
	expect(targets('a/v1.0/', 'b/v1.0/')).toEqual(['to/v1.0/', 'to/v1.0 (1)/']);
	expect(targets('a/f.txt', 'to/f.txt')).toEqual(['to/f (1).txt']);
});

it('counts only the entries that moved', async () => {
	vi.spyOn(api, 'move').mockRejectedValue(new ApiError('precondition-failed', 412, 'exists')).mockResolvedValueOnce({} as Receipt);
	await place('move', into(['a', 'b', 'c'], 'box/'), async () => {});
	expect(messages()).toEqual(['plain: Moved 1 of 3 entries to box']);
});

it.each([
	[2, 0, ['good: Copied d to box']],
	[2, 1, ['bad: Copy f: no space', 'bad: Copied only 2 files of d to box']],
	[0, 1, ['bad: Copy f: no space']]
])('reports a folder copy with %i files copied and %i failed', async (done, failed, expected) => {
	vi.spyOn(api, 'list').mockResolvedValue({ files: [] as Listing['files'] } as Listing);
	vi.spyOn(api.folders, 'copy').mockResolvedValue({ done, failed, kept: new Set(), problems: new Map(failed ? [['d/f', new Error('no space')]] : []) });
	await place('copy', into(['d/'], 'box/'), async () => {});
	expect(messages()).toEqual(expected);
});
