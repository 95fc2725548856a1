/** Erasure coding: what follows from a scheme and from the pieces of a chunk. */
import type { ChunkInfo } from '$lib/api';
import { plural } from './format';

/** The data and parity shards of a scheme such as `4+2`; null for copies. */
export function schemeOf(redundancy: string | undefined): { data: number; parity: number } | null {
	const found = /^(\d+)\+(\d+)$/.exec(redundancy ?? '');
	return found ? { data: Number(found[1]), parity: Number(found[2]) } : null;
}

export const shardsOn = (chunk: ChunkInfo, node: string) => chunk.coding?.shards.filter((shard) => shard.node === node) ?? [];

/** Its whole copies and distinct shards. */
export function piecesOf({ coding, holders }: ChunkInfo): number {
	return coding ? coding.copies.length + new Set(coding.shards.map((shard) => `${shard.scheme}/${shard.index}`)).size : holders.length;
}

export const isLost = (chunk: ChunkInfo): boolean => (chunk.coding ? chunk.coding.margin < 0 : chunk.holders.length === 0);

/** Whether it has pieces in another form than the cluster's. */
export function isConverting({ coding }: ChunkInfo): boolean {
	if (!coding) return false;
	return (coding.redundancy !== 'copies' && coding.copies.length > 0) || coding.shards.some((shard) => shard.scheme !== coding.redundancy);
}

/** Whether it lacks a shard or one of its `wanted` copies. A chunk that is being converted is short only without a margin. */
export function isShort(chunk: ChunkInfo, wanted: number): boolean {
	const { coding, owners, holders } = chunk;
	if (coding && isConverting(chunk)) return coding.margin < 1;
	const few = coding ? coding.margin < (schemeOf(coding.redundancy)?.parity ?? 0) : holders.length < wanted;
	return few || owners.some((owner) => !holders.includes(owner));
}

/** Health's margin in words. */
export function marginText(margin: number | null | undefined): string {
	if (margin === null || margin === undefined) return 'not known yet';
	return margin < 0 ? 'some chunks are unreadable' : `${plural(margin, 'disk')} may be lost`;
}

/** A redundancy setting in words: `2 copies`, or `4+2 erasure coding`. */
export const settingName = (setting: string): string => (schemeOf(setting) ? `${setting} erasure coding` : plural(Number(setting), 'copy', 'copies'));
