/** One word for the cluster and why: the node's own where it says one, else what its members show. */
import type { Cluster, Health, HealthProblem, HealthWord, Member, NodeStatus } from '$lib/api';
import { duration, plural } from '$lib/format/format';
import { schemeOf } from '$lib/format/shards';

export interface Verdict {
	word: HealthWord;
	/** The faults, the worst first, and then the notes. */
	problems: HealthProblem[];
	/** Plain sentences instead, if the node lists no problems. */
	reasons: string[];
}

export const TITLES: Record<HealthWord, string> = {
	ok: 'Healthy',
	degraded: 'Degraded',
	'at-risk': 'At risk',
	unavailable: 'Unavailable'
};

export const MEANINGS: Record<HealthWord, string> = {
	ok: 'All data is fully replicated.',
	degraded: 'A node is down or behind, or a setting needs attention.',
	'at-risk': 'One more failure may stop writes or lose data.',
	unavailable: 'Some data cannot be read, or some names cannot be written now.'
};

export const GLYPHS = { ok: 'check', degraded: 'wait', 'at-risk': 'warn', unavailable: 'cross' } as const;

export const TONES = { ok: 'good', degraded: 'warn', 'at-risk': 'bad', unavailable: 'bad' } as const;

const copies = (roster: NonNullable<Cluster['roster']>, members: number) => Math.min(roster.replication_factor || 3, members);

/** How many members vote on each name. */
export const voters = (roster: NonNullable<Cluster['roster']>): number => Math.min(wantedVoters(roster), roster.members.length);

const wantedVoters = (roster: NonNullable<Cluster['roster']>): number => roster.voters ?? (roster.replication_factor || 3);

/** How many copies there are to be: as many as were asked for, or one a member where fewer stay. Those that are dead count. */
export function copiesWanted({ roster, members }: Cluster): number {
	const leaving = members.filter((m) => m.status === 'leaving' && roster?.members.includes(m.id));
	if (!roster) return 1;
	const staying = roster.members.length - leaving.length;
	return Math.min(roster.copies ?? copies(roster, staying), staying);
}

/** How many of a name's home replicas have to agree to a write: a majority of them. */
export const writeMajority = (roster: NonNullable<Cluster['roster']>): number => Math.floor(voters(roster) / 2) + 1;

/** Whether so few members are up that no name has the majority that a write needs. */
export function isReadOnly(cluster: Cluster | null): boolean {
	const roster = cluster?.roster;
	if (!cluster || !roster) return false;
	const up = cluster.members.filter((m) => roster.members.includes(m.id) && m.status !== 'dead' && m.status !== 'left');
	return up.length < writeMajority(roster);
}

/**
 * The dead members that are still on the roster, where their absence is all that is wrong: every chunk has
 * found its copies without them. Null where something else is the matter.
 */
export function onlyAway(cluster: Cluster | null, health: Health | null): Member[] | null {
	const roster = cluster?.roster?.members;
	if (!cluster || !roster || health?.status !== 'degraded') return null;
	const away = cluster.members.filter((m) => m.status === 'dead' && roster.includes(m.id));
	const rest = health.nodes.filter((n) => !away.some((m) => m.id === n.node));
	const parity = schemeOf(health.redundancy)?.parity;
	const rebuilt = parity === undefined || (health.margin ?? 0) >= parity;
	const settled = rebuilt && cluster.roster?.copies !== 1 && health.under_replicated + health.single_copy + health.missing + health.moving === 0;
	const well = rest.every((n) => n.answered && !n.comparing && !n.paused && !n.breaker && n.room_left == null && !n.scrub?.paused);
	return away.length > 0 && settled && well ? away : null;
}

/** That, in sentences. `now` in milliseconds. */
export function inCalm(away: Member[], cluster: Cluster, now: number): string[] {
	const roster = cluster.roster;
	const wanted = roster?.replication_factor || 3;
	const here = (roster?.members.length ?? 0) - away.length;
	const first = schemeOf(roster?.redundancy)
		? 'Every chunk has all its shards or copies again.'
		: here >= wanted
			? `Every chunk has its ${plural(wanted, 'copy', 'copies')} again.`
			: `Every chunk is on each of the ${plural(here, 'member')} that are up. For ${plural(wanted, 'copy', 'copies')}, restart the missing members or add a node.`;
	const each = away.map((member) => {
		if (!member.last_seen) return `${member.id} has been gone since before this node started.`;
		const gone = Math.max(0, (now - Date.parse(member.last_seen)) / 1000);
		const left = (removedAfterSecs(roster, member.id) ?? Infinity) - gone;
		const then = !Number.isFinite(left) ? '' : left > 0 ? `: it will be removed from the roster in ${duration(left)}` : ': it is being removed from the roster';
		return `${member.id} has been gone for ${duration(gone)}${then}.`;
	});
	return [first, ...each];
}

/** Seconds of silence after which a member is removed automatically; `null` if never. With three or more voters, removal stops at three members. */
export function removedAfterSecs(roster: Cluster['roster'] | undefined, id: string): number | null {
	if (!roster?.forget_after_secs || roster.kept?.includes(id)) return null;
	return wantedVoters(roster) >= 3 && roster.members.length <= 3 ? null : roster.forget_after_secs;
}

export function verdict(cluster: Cluster | null, status: NodeStatus | null, health: Health | null): Verdict | null {
	if (health?.problems?.length) return { word: health.status, problems: health.problems, reasons: [] };
	if (health) return { word: health.status, problems: [], reasons: health.reasons };
	if (!cluster) return null;
	const roster = cluster.roster?.members ?? [];
	const reasons: string[] = [];
	let word: HealthWord = 'ok';
	const worse = (to: HealthWord, why: string) => {
		const order: HealthWord[] = ['ok', 'degraded', 'at-risk', 'unavailable'];
		if (order.indexOf(to) > order.indexOf(word)) {
			word = to;
			reasons.unshift(why);
		} else reasons.push(why);
	};
	const up = new Set(cluster.members.filter((m) => m.status === 'alive').map((m) => m.id));
	const away = cluster.members.filter((m) => m.status === 'dead' || m.status === 'suspect');
	if (roster.length) {
		const answering = roster.filter((id) => up.has(id)).length;
		const majority = Math.floor(roster.length / 2) + 1;
		if (answering < majority) {
			worse('unavailable', `Only ${answering} of ${roster.length} voting members are up: writes need ${majority}.`);
		} else if (answering === majority && answering < roster.length) {
			worse('at-risk', `${answering} of ${roster.length} voting members are up: one more failure stops writes.`);
		}
	}
	for (const member of away) {
		worse('degraded', `${member.id} ${member.status === 'dead' ? 'is dead' : 'does not answer and is suspected'}.`);
	}
	if (status && !status.ready) {
		worse('degraded', `This node is not ready${status.waiting_for ? `: ${status.waiting_for}` : ''}.`);
	}
	if (status && status.queue.depth > 0) {
		worse('degraded', `${plural(status.queue.depth, 'copy is', 'copies are')} waiting to be delivered.`);
	}
	return { word, problems: [], reasons };
}
