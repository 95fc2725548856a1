import { expect, it } from 'vitest';
import type { Entry } from '$lib/state/activity.svelte';
import { toLines, withBursts } from './log';
import { splitAtNames } from './sentence';

const write = (id: number, at: number, name: string, isDeletion: boolean, caller = 'KP1'): Entry => ({ id, at, topic: 'writes', tone: 'plain', text: '', write: { name, isDeletion, caller } });
const authorOf = (caller: string) => (caller === 'KP1' ? 'anna (laptop)' : '');
const texts = (entries: Entry[], moves: [number, string][] = []) => toLines(entries, authorOf, new Map(moves)).map(({ text }) => text);

it('names the author of a write, if it has one', () => {
	expect(texts([write(1, 0, 'a/b', false), write(2, 1, 'a/b', true, 'root'), write(3, 2, 'c/', false)])).toEqual(['anna (laptop) saved a/b', 'Deleted a/b', 'anna (laptop) created c/']);
});

it('shows a move as one line, and keeps the other saves of its new name', () => {
	const entries = [write(1, 1_000, 'a/new', false, 'root'), write(2, 990, 'a/new', false), write(3, 1_000, 'a/old', true), write(4, 3_000, 'a/new', false)];
	expect(texts(entries, [[3, 'a/new']])).toEqual(['Saved a/new', 'anna (laptop) renamed a/old to new', 'anna (laptop) saved a/new']);
	expect(texts([write(1, 0, 'a/x', true), write(2, 600_000, 'b/x', false)], [[1, 'b/x']])).toEqual(['anna (laptop) moved a/x to b/x', 'anna (laptop) saved b/x']);
});

it('shows a renamed folder as one line, and keeps what did not move with it', () => {
	const folder = [write(1, 0, 'b/', false), write(2, 0, 'a/', true)];
	const moved = [write(3, 5, 'b/x', false), write(4, 5, 'a/x', true), write(5, 6, 'b/c/y', false), write(6, 6, 'a/c/y', true)];
	const others = [write(7, 7, 'a/lost', true), write(8, 8, 'z', false), write(9, 8, 'a/z', true)];
	const lines = texts([...folder, ...moved, ...others], [[2, 'b/'], [4, 'b/x'], [9, 'z']]);
	expect(lines).toEqual(['anna (laptop) renamed a/ to b/', 'anna (laptop) deleted a/lost', 'anna (laptop) moved a/z to z']);
});

it('finds the names in a line, also where they repeat its words', () => {
	expect(splitAtNames('Share Share', ['Share'])).toEqual(['Share ', 'Share', '']);
	expect(splitAtNames('Renamed ab to a', ['', 'ab', 'a'])).toEqual(['Renamed ', 'ab', ' to ', 'a', '']);
});

it('shows a burst of one caller as one line, together with what the node has counted', () => {
	const grouped = (entries: Entry[]) => withBursts(toLines(entries, authorOf, new Map()), authorOf).map(({ text }) => text);
	const many = (isDeletion: boolean) => Array.from({ length: 200 }, (_, id) => write(id + 2, 1_000 + id, `a/${id % 2}/f`, isDeletion));
	const counted: Entry = { id: 1, at: 900, topic: 'writes', tone: 'plain', text: '', burst: { caller: 'KP1', folder: 'a/0/', firstAt: 0, saved: 100, deleted: 0 } };
	const others = [write(300, 1_300, 'b', false, 'root'), write(301, 99_000, 'a/late', false)];
	expect(grouped([counted, ...many(false), ...others])).toEqual(['anna (laptop) saved 300 items in a/', 'Saved b', 'anna (laptop) saved a/late']);
	expect(grouped([counted, ...many(true)])).toEqual(['anna (laptop) made 300 changes in a/']);
	expect(grouped([...many(true), write(300, 1_300, 'a/', true)])).toEqual(['anna (laptop) deleted 200 items in a/', 'anna (laptop) deleted a/']);
});
