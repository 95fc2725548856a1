import { describe, expect, it } from 'vitest';
import type { Member, NodeStatus } from '$lib/api';
import { room } from './room';

const member = (id: string, addr: string, capacity: number, used: number): Member => ({
	id, addr, capacity, used, status: 'alive', incarnation: 1, gossip_port: 1, transfer_port: 1, http_port: 1, version: '', share: 0
});
const status = (free: number, reserve = 0): NodeStatus => ({
	id: 'a', version: '', uptime_secs: 1, ready: true, storage: { chunks: 0, bytes: 0, free, reserve },
	queue: { depth: 0, targets: [] }, files: 0, transfers: 0, bandwidth: { cap_bytes_per_second: 0, used_bytes_per_second: 0 }
});

describe('the room of a member', () => {
	it('is what it offers, and of the asked node no more than is free on its disk', () => {
		const asked = member('a', '10.0.0.1', 1000, 100);
		expect(room(asked, null)).toBe(1000);
		expect(room(asked, status(5000))).toBe(1000);
		expect(room(asked, status(300, 50))).toBe(100 + 250);
		expect(room(asked, status(10, 50))).toBe(100);
		expect(room(member('b', '10.0.0.2', 1000, 100), status(10))).toBe(1000);
	});
});
