import { describe, expect, it } from 'vitest';
import type { Cluster, HealthProblem, MemberStatus, NodeHealth, NodeStatus } from '$lib/api';
import { copiesWanted, inCalm, isReadOnly, onlyAway, verdict, writeMajority } from './verdict';

const ROSTER = { number: 1, replication_factor: 3, forget_after_secs: 3600, level: 3 };
const SOUND = {
	about: [], under_replicated: 0, single_copy: 0, missing: 0, surplus: 0, moving: 0, moving_bytes: 0, queue_depth: 0,
	repair: { lacking_bytes: 0, copies_per_second: 0, bytes_per_second: 0 }
};

const cluster = (...states: MemberStatus[]): Cluster => ({
	members: states.map((status, i) => ({
		id: `n${i}`, status, incarnation: 1, addr: '', gossip_port: 1, transfer_port: 1, http_port: 1,
		capacity: 1, used: 0, version: '', share: 0
	})),
	ring: { version: '', digest: '' },
	roster: { ...ROSTER, members: states.map((_, i) => `n${i}`) }
});
const status = (depth: number): NodeStatus => ({
	id: 'n0', version: '', uptime_secs: 1, ready: true, storage: { chunks: 0, bytes: 0, free: 0, reserve: 0 },
	queue: { depth, targets: [] }, files: 0, transfers: 0, bandwidth: { cap_bytes_per_second: 0, used_bytes_per_second: 0 }
});

describe('the verdict', () => {
	it('calls the store read-only once no write can have a majority', () => {
		expect(isReadOnly(cluster('alive', 'dead'))).toBe(true);
		expect(isReadOnly(cluster('alive', 'suspect'))).toBe(false);
		expect(isReadOnly(cluster('alive', 'alive', 'dead'))).toBe(false);
		expect(isReadOnly(cluster('alive'))).toBe(false);
		expect(isReadOnly(null)).toBe(false);
	});

	it('has every problem that the node lists, and does not repeat them as reasons', () => {
		const problems = Array.from({ length: 9 }, (_, i): HealthProblem => ({
			kind: 'disk', subject: `n${i}`, severity: i < 8 ? 'degraded' : 'ok', since: '2026-03-01T12:00:00.000Z', text: `disk ${i}`
		}));
		const health = { status: 'degraded' as const, problems, reasons: problems.map(({ text }) => text), nodes: [], ...SOUND };
		expect(verdict(cluster('alive'), null, health)).toEqual({ word: 'degraded', problems, reasons: [] });
	});

	it('has the reasons of an older node, which lists no problems', () => {
		const health = { status: 'at-risk' as const, reasons: ['because'], nodes: [], ...SOUND };
		expect(verdict(cluster('alive'), null, health)).toEqual({ word: 'at-risk', problems: [], reasons: ['because'] });
	});

	it('follows the members where the node says none', () => {
		expect(verdict(null, null, null)).toBeNull();
		expect(verdict(cluster('alive', 'alive', 'alive'), status(0), null)).toEqual({ word: 'ok', problems: [], reasons: [] });
		expect(verdict(cluster('alive', 'alive', 'alive'), status(2), null)?.word).toBe('degraded');
		expect(verdict(cluster('alive', 'alive', 'dead'), null, null)?.word).toBe('at-risk');
		expect(verdict(cluster('alive', 'dead', 'suspect'), null, null)?.word).toBe('unavailable');
		expect(verdict(cluster('alive', 'alive', 'alive', 'alive', 'dead'), null, null)?.word).toBe('degraded');
	});

	it('is calm about a member that is gone once everything has its copies without it', () => {
		const here = cluster('alive', 'alive', 'alive', 'dead');
		here.roster = { ...ROSTER, members: ['n0', 'n1', 'n2', 'n3'] };
		const gone = here.members[3]!;
		gone.last_seen = '2026-03-01T12:00:00.000Z';
		const nodes = [0, 1, 2, 3].map((i) => ({ node: `n${i}`, answered: i < 3 }) as NodeHealth);
		const healed = { status: 'degraded' as const, reasons: ['n3 is dead'], nodes, ...SOUND };
		const now = Date.parse('2026-03-01T12:10:00.000Z');
		expect(onlyAway(here, healed)).toEqual([gone]);
		expect(inCalm([gone], here, now)).toEqual(['Every chunk has its 3 copies again.', 'n3 has been gone for 10 min: it will be removed from the roster in 50 min.']);
		const three = { ...here, roster: { ...here.roster, members: ['n0', 'n1', 'n3'] } };
		expect(inCalm([gone], three, now)[1]).toBe('n3 has been gone for 10 min.');
		const needed = { ...here, roster: { ...here.roster, kept: ['n3'] } };
		expect(inCalm([gone], needed, now)[1]).toBe('n3 has been gone for 10 min.');
		for (const not of [{ under_replicated: 1 }, { moving: 1 }, { missing: 1 }, { status: 'at-risk' as const }, { nodes: nodes.map((n) => ({ ...n, answered: n.node === 'n0' })) }]) {
			expect(onlyAway(here, { ...healed, ...not }), JSON.stringify(not)).toBeNull();
		}
		expect(inCalm([gone], here, now + 3_600_000)[1]).toContain('is being removed');
		here.roster.members = ['n0', 'n1', 'n3'];
		expect(inCalm([gone], here, now)[0]).toContain('on each of the 2 members');
		expect(inCalm([gone], here, now + 3_600_000)[1], 'three members stay').toBe('n3 has been gone for 1 h 10 min.');
		here.roster.members = ['n0', 'n1', 'n2'];
		expect(onlyAway(here, healed)).toBeNull();
	});

	it('gives the worst reason first', () => {
		expect(verdict(cluster('alive', 'dead', 'dead'), status(5), null)?.reasons[0]).toContain('1 of 3');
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
	it('are a majority of the copies of a name, not of all members', () => {
		const needed = (members: number, replication_factor: number) =>
			writeMajority({ ...ROSTER, members: Array.from({ length: members }, (_, i) => `n${i}`), replication_factor });
		expect([1, 2, 3, 5, 9].map((members) => needed(members, 3))).toEqual([1, 2, 2, 2, 2]);
		expect([3, 5, 9].map((members) => needed(members, 5))).toEqual([2, 3, 3]);
	});
});
