import { describe, expect, it } from 'vitest';
import type { Cluster, MemberStatus } from '$lib/api';
import { copiesWanted, removedAfterSecs, writeMajority } from './roster';

const ROSTER = { number: 1, replication_factor: 3, copies: 3, voters: 3, forget_after_secs: 3600, level: 3 };

const cluster = (...states: MemberStatus[]): Cluster => ({
	members: states.map((status, i) => ({
		id: `n${i}`, status, incarnation: 1, addr: '', gossip_port: 1, transfer_port: 1, http_port: 1,
		capacity: 1, used: 0, version: '', share: 0
	})),
	ring: { version: '', digest: '' },
	roster: { ...ROSTER, members: states.map((_, i) => `n${i}`) }
});

describe('the automatic removal of a member', () => {
	it('spares the last three, and one whose data is needed', () => {
		const roster = { ...ROSTER, members: ['n0', 'n1', 'n2', 'n3'] };
		expect(removedAfterSecs(roster, 'n3')).toBe(3600);
		expect(removedAfterSecs({ ...roster, members: ['n0', 'n1', 'n3'] }, 'n3')).toBeNull();
		expect(removedAfterSecs({ ...roster, kept: ['n3'] }, 'n3')).toBeNull();
	});
});

describe('the copies that there are to be', () => {
	it('are one a member that stays, and as many as were asked for at most', () => {
		expect(copiesWanted(cluster('alive'))).toBe(1);
		expect(copiesWanted(cluster('alive', 'alive', 'dead'))).toBe(3);
		expect(copiesWanted(cluster('alive', 'alive', 'leaving'))).toBe(2);
		expect(copiesWanted(cluster('alive', 'alive', 'alive', 'alive', 'leaving'))).toBe(3);
	});
});

describe('the votes that a write needs', () => {
	it('are a majority of the voters of a name, not of all members', () => {
		const needed = (members: number, voters: number) =>
			writeMajority({ ...ROSTER, members: Array.from({ length: members }, (_, i) => `n${i}`), voters });
		expect([1, 2, 3, 5, 9].map((members) => needed(members, 3))).toEqual([1, 2, 2, 2, 2]);
		expect([3, 5, 9].map((members) => needed(members, 5))).toEqual([2, 3, 3]);
	});
});
