import { describe, expect, it } from 'vitest';
import type { ChunkInfo } from '$lib/api';
import { isConverting, isLost, isShort, marginText, piecesOf } from './shards';

const NODES = ['a', 'b', 'c'];

const chunk = (indexes: number[], margin: number, copies: string[] = []): ChunkInfo => ({
	cid: 'x',
	owners: NODES,
	holders: NODES.filter((node, i) => i < indexes.length || copies.includes(node)),
	coding: { redundancy: '2+1', margin, copies, shards: indexes.map((index, i) => ({ scheme: '2+1', index, parity: index === 2, node: NODES[i]! })) }
});

describe('a coded chunk', () => {
	it('is short of a shard when two owners hold the same one', () => {
		expect([isShort(chunk([0, 1, 2], 1), 3), piecesOf(chunk([0, 1, 2], 1))]).toEqual([false, 3]);
		expect([isShort(chunk([0, 1, 1], 0), 3), piecesOf(chunk([0, 1, 1], 0))]).toEqual([true, 2]);
	});

	it('is lost with too few shards, although it has a holder', () => {
		expect([isLost(chunk([0], -1)), isLost(chunk([0, 1], 0))]).toEqual([true, false]);
	});

	it('lacks nothing while its copies await conversion', () => {
		const waiting = chunk([], 1, ['a', 'b']);
		expect([isConverting(waiting), isShort(waiting, 3)]).toEqual([true, false]);
	});
});

it('an unknown margin is not taken for zero', () => {
	expect([null, 0, 1, -1].map(marginText)).toEqual(['not known yet', '0 disks may be lost', '1 disk may be lost', 'some chunks are unreadable']);
});
