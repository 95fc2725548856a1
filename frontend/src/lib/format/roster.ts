/** The figures of the roster that the technical pages show. */
import type { Cluster, Roster } from '$lib/api';

/** How many members vote on each name. */
export const voters = (roster: Roster): number => Math.min(roster.voters, roster.members.length);

/** How many copies there are to be: as many as were asked for, or one a member where fewer stay. Those that are dead count. */
export function copiesWanted({ roster, members }: Cluster): number {
	const leaving = members.filter((m) => m.status === 'leaving' && roster?.members.includes(m.id));
	if (!roster) return 1;
	const staying = roster.members.length - leaving.length;
	return Math.min(roster.copies, staying);
}

/** How many of a name's home replicas have to agree to a write: a majority of them. */
export const writeMajority = (roster: Roster): number => Math.floor(voters(roster) / 2) + 1;

/** Seconds of silence after which a member is removed automatically; `null` if never. With three or more voters, removal stops at three members. */
export function removedAfterSecs(roster: Cluster['roster'] | undefined, id: string): number | null {
	if (!roster?.forget_after_secs || roster.kept?.includes(id)) return null;
	return roster.voters >= 3 && roster.members.length <= 3 ? null : roster.forget_after_secs;
}
