import { expect, it, vi } from 'vitest';
import { api, type Receipt } from '$lib/api';
import { readSmall } from '$lib/api/text';
import { upload } from '$lib/api/upload';
import { drafts } from './drafts.svelte';

vi.mock('$lib/api/text', () => ({ readSmall: vi.fn() }));
vi.mock('$lib/api/upload', () => ({ upload: vi.fn() }));

it('keeps text typed during "Keep both" as a draft of the copy', async () => {
	vi.mocked(readSmall).mockResolvedValue({ head: api.headOf(new Headers()), bytes: new Uint8Array() });
	vi.mocked(upload).mockResolvedValue({ version: 'n.1.2' } as Receipt);
	vi.spyOn(api, 'head').mockResolvedValue(null);
	const draft = await drafts.open('a.txt');
	draft.text = 'mine';
	const saving = drafts.keepBoth(draft);
	draft.text = 'mine, and more';
	await saving;
	expect(drafts.changed.map(({ name, text }) => [name, text])).toEqual([['a (1).txt', 'mine, and more']]);

	await drafts.get('a (1).txt')?.save();
	expect(upload).toHaveBeenLastCalledWith(expect.objectContaining({ name: 'a (1).txt', over: 'n.1.2' }));
});
