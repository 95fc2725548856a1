/** How much a member offers, as far as there is room for it. */
import type { Member, NodeStatus } from '$lib/api';

/** Bytes that a member can hold, with what it holds already. Only the node that is asked tells what is free on its disks. */
export function room(member: Member, status: NodeStatus | null): number {
	if (member.id !== status?.id) return member.capacity;
	const free = Math.max(0, status.storage.free - status.storage.reserve);
	return Math.min(member.capacity, member.used + free);
}
