import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { api, ApiError, type Listing, type Receipt, type Stat } from '$lib/api';
import { into, place } from './placing';
import { questions, type Question, type Reply } from './questions.svelte';
import { remove, type DoomedFile } from './removal';
import { toasts } from './toasts.svelte';

const messages = () => toasts.items.map(({ tone, text }) => `${tone}: ${text}`);
const unchanged = async (): Promise<void> => {};
const file = (name: string, conflicts = 0) => ({ name, etag: '"n.1.2"', conflicts }) as DoomedFile;

let stored: Set<string>;
let linked: string[];
let asked: Question[];
let replies: Reply[];

beforeEach(() => {
	[stored, linked, asked, replies] = [new Set(), [], [], []];
	vi.spyOn(questions, 'ask').mockImplementation(async (question) => {
		asked.push(question);
		return replies.shift() ?? 'no';
	});
	vi.spyOn(api.shares, 'linkedNames').mockImplementation(async (prefix) => new Set(linked.filter((name) => name.startsWith(prefix))));
	vi.spyOn(api, 'head').mockImplementation(async (name) => (stored.has(name) ? api.headOf(new Headers({ ETag: '"n.1.1"' })) : null));
	vi.spyOn(api, 'list').mockImplementation(async ({ prefix = '' }) => ({ files: [...stored].filter((name) => name.startsWith(prefix)).map((name) => ({ name })) }) as Listing);
	vi.spyOn(api.folders, 'make').mockImplementation(async (name) => void stored.add(name));
	vi.spyOn(api, 'remove').mockImplementation(async (name) => void stored.delete(name));
	vi.spyOn(api, 'move').mockImplementation(async (from, to, _, over) => {
		if (stored.has(to) && !over) throw new ApiError('precondition-failed', 412, 'exists');
		stored.delete(from);
		stored.add(to);
		return {} as Receipt;
	});
});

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
	stored = new Set(['box/b', 'box/c']);
	await place('move', into(['a', 'b', 'c'], 'box/'), unchanged);
	expect(messages()).toEqual(['plain: Moved 1 of 3 entries to box']);
});

it.each([
	[2, 0, ['good: Copied d to box']],
	[2, 1, ['bad: Copy f: no space', 'bad: Copied only 2 files of d to box']],
	[0, 1, ['bad: Copy f: no space']]
])('reports a folder copy with %i files copied and %i failed', async (done, failed, expected) => {
	vi.spyOn(api.folders, 'copy').mockResolvedValue({ done, failed, kept: new Set(), problems: new Map(failed ? [['d/f', new Error('no space')]] : []) });
	await place('copy', into(['d/'], 'box/'), unchanged);
	expect(messages()).toEqual(expected);
});

it('moves a selected folder whole, without the files that were selected in it', () => {
	expect(into(['Rome/', 'Rome/1.txt', 'Rome/sub/2.txt', 'Rome 3.txt'], 'to/').map(({ to }) => to)).toEqual(['to/Rome/', 'to/Rome 3.txt']);
});

it('asks before a move or a delete ends a link that the node knows, and only then', async () => {
	stored = new Set(['a', 'ab', 'd/x']);
	linked = ['ab', 'd/x'];
	await place('move', into(['ab', 'd/'], 'box/'), unchanged);
	expect(await remove([file('ab')], null, unchanged)).toBe(false);
	expect(asked).toMatchObject([
		{ verb: 'Move', consequences: ['Share links to ab, x stop working, also if you undo this.'] },
		{ verb: 'Delete', consequences: ['Share links to it stop working, also if you undo this.'] }
	]);
	expect([...stored]).toEqual(['a', 'ab', 'd/x']);
	replies = ['yes'];
	await remove([file('a')], null, unchanged);
	await remove([file('ab')], null, unchanged);
	expect([asked.length, [...stored]]).toEqual([3, ['d/x']]);
});

it('changes nothing if the node cannot say which names have links', async () => {
	stored = new Set(['a']);
	vi.mocked(api.shares.linkedNames).mockRejectedValue(new Error('no answer'));
	await remove([file('a')], null, unchanged);
	await place('move', into(['a'], 'box/'), unchanged);
	expect([messages(), [...stored]]).toEqual([['bad: Delete: no answer', 'bad: Move: no answer'], ['a']]);
});

it('asks before it deletes a file with a conflict, and then deletes every version', async () => {
	vi.spyOn(api, 'stat').mockResolvedValue({ versions: [{ version: 'n.1.2' }, { version: 'm.1.1' }] } as Stat);
	replies = ['yes'];
	await remove([file('a', 1)], null, unchanged);
	expect(asked).toMatchObject([{ consequences: [expect.stringContaining('conflicting versions')] }]);
	expect(vi.mocked(api.remove).mock.calls).toEqual([['a', { etag: '"n.1.2"' }], ['a', { version: 'm.1.1' }]]);
});

it('keeps a folder whose last file is moved or deleted', async () => {
	stored = new Set(['one/a', 'two/b', 'three/c', 'three/d']);
	await place('move', into(['one/a', 'three/c'], 'box/'), unchanged);
	await remove([file('two/b')], null, unchanged);
	expect([...stored].sort()).toEqual(['box/a', 'box/c', 'one/', 'three/d', 'two/']);
});

it('asks if Undo finds the old name taken', async () => {
	stored = new Set(['list']);
	await place('move', [{ from: 'list', to: 'shopping' }], unchanged);
	stored.add('list');
	toasts.items[0]?.action?.run();
	await vi.waitFor(() => expect(asked).toEqual([{ kind: 'taken', names: ['list'] }]));
});

const [COMPOSED, DECOMPOSED] = ['Caf\u00e9', 'Cafe\u0301'];

it.each([
	['both', 'b.txt', ['b.txt', 'b (1).txt'], ['b.txt', 'b (1).txt', 'b (2).txt']],
	['both', COMPOSED, [DECOMPOSED], [DECOMPOSED, `${DECOMPOSED} (1)`]],
	['yes', DECOMPOSED, [COMPOSED], [COMPOSED]],
	['yes', `${COMPOSED}/x`, [`${DECOMPOSED}/x`], [`${DECOMPOSED}/x`]]
] as const)('the reply %s to a rename onto %s', async (reply, to, before, after) => {
	stored = new Set(['a', ...before]);
	replies = [reply];
	await place('move', [{ from: 'a', to }], unchanged);
	expect([asked, [...stored]]).toEqual([[{ kind: 'taken', names: [before[0]] }], after]);
});

it('renames a file to its own other Unicode form', async () => {
	stored = new Set([DECOMPOSED]);
	await place('move', [{ from: DECOMPOSED, to: COMPOSED }], unchanged);
	expect([asked, [...stored]]).toEqual([[], [COMPOSED]]);
});

/** Runs `change` while the first question is open, and says yes to all. */
function duringQuestion(change: () => void): void {
	vi.mocked(questions.ask).mockImplementation(async (question) => {
		if (asked.push(question) === 1) change();
		return 'yes';
	});
}

it('asks again about a link that was made while a question was open', async () => {
	stored = new Set(['a', 'b']);
	linked = ['a'];
	duringQuestion(() => linked.push('b'));
	await remove([file('a'), file('b')], null, unchanged);
	expect(asked).toMatchObject([{ consequences: [expect.stringContaining('links to a stop')] }, { consequences: [expect.stringContaining('links to b stop')] }]);
});

it('says that a link will show the file that replaces its own', async () => {
	stored = new Set(['a', 'b']);
	linked = ['b'];
	replies = ['yes', 'no'];
	await place('move', [{ from: 'a', to: 'b' }], unchanged);
	expect([asked[1], [...stored]]).toMatchObject([{ consequences: ['Share links to it will show the file that replaces it.'] }, ['a', 'b']]);
});

it('replaces only the versions that its question was about', async () => {
	stored = new Set(['a', 'b']);
	duringQuestion(() => vi.mocked(api.head).mockResolvedValue(api.headOf(new Headers({ ETag: '"n.1.9"' }))));
	await place('move', [{ from: 'a', to: 'b' }], unchanged);
	expect(vi.mocked(api.move).mock.lastCall?.slice(3)).toEqual(['n.1.1', 'n.1.1']);
});

it('reports what a merge skips as no failure', async () => {
	stored = new Set(['f/a', 'f/x', 'g/a']);
	replies = ['yes'];
	vi.spyOn(api.folders, 'move').mockResolvedValue({ done: 1, failed: 1, kept: new Set(), problems: new Map([['f/a', new ApiError('exists', 200, 'exists')]]) });
	const { failed } = await place('move', [{ from: 'f/', to: 'g/' }], unchanged);
	expect([failed, messages()]).toEqual([[], ['plain: Renamed to g, except for 1 file with a name that exists there']]);
});
