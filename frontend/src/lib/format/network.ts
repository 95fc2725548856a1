/** Links between members, for people. The figures use the units of `kepler cluster status`. */
import type { Member } from '$lib/api';
import { decimal } from './format';

const UNMEASURED = '–';

/** One decimal below 100, none above. */
const rounded = (value: number): string => decimal(value, value < 100 ? 1 : 0);

export const milliseconds = (value?: number | null): string => (value == null ? UNMEASURED : `${rounded(value)} ms`);

/** Megabits per second, as internet connections are sold. */
export const bitRate = (bytesPerSecond?: number | null): string => (bytesPerSecond == null ? UNMEASURED : `${rounded(bytesPerSecond * 8e-6)} Mbit/s`);

/** How the answering node is connected to a member. */
export function linkPath({ path, status }: Pick<Member, 'path' | 'status'>): string {
	if (path) return path;
	return status === 'dead' || status === 'suspect' ? 'no answer' : 'idle';
}

/** A member's host and the port of its web UI; port 0 means that it serves only its own machine. */
export function memberAddress({ addr, host, http_port }: Pick<Member, 'addr' | 'host' | 'http_port'>): string {
	return http_port ? `${host ?? addr}:${http_port}` : (host ?? addr);
}
