import { beforeEach, describe, expect, it, vi } from 'vitest';
import type { Recent } from '$lib/api';
import { Activity } from './activity.svelte';

const NOW = Date.parse('2026-03-01T12:00:00.000Z');
const at = (secondsAgo: number) => new Date(NOW - secondsAgo * 1000).toISOString();
const sample = (secondsAgo: number, queue: number) => ({ at: at(secondsAgo), received: 5, sent: 6, queue, under_replicated: 0, moving: 0 });
type PastEvent = Recent['events'][number]['event'];

const past = (parts: Partial<Recent>): Recent => ({ node: 'a', interval_secs: 10, samples: [], cluster: [], events: [], silent: [], ...parts });
const event = (node: string, secondsAgo: number, number: number, what: PastEvent) => ({ node, at: at(secondsAgo), number, event: what });
const dead: PastEvent = { type: 'member', node: 'c', status: 'dead' };
const stored = (version = 'b.00.1'): PastEvent => ({ type: 'written', name: 'x', version, deleted: false });

describe('the past that the members tell', () => {
	let activity: Activity;
	beforeEach(() => {
		vi.useFakeTimers({ now: NOW });
		activity = new Activity();
	});
	const texts = () => activity.entries.map((e) => e.text);

	it('has what all see once, and what one member did with its name', () => {
		activity.remember(
			past({ events: [event('b', 60, 1, dead), event('a', 59, 1, dead), event('b', 50, 2, stored()), event('a', 49, 2, stored()), event('a', 48, 3, stored('b.00.2')), event('b', 30, 3, { type: 'ready', ready: true })] })
		);
		expect(texts()).toEqual(['c is down', 'Saved x', 'Saved x', 'b is ready']);
	});

	it('is told again without a double, and a member that dies twice dies twice', () => {
		const told = past({ events: [event('a', 600, 1, dead), event('a', 60, 2, dead), event('b', 59, 9, dead)] });
		activity.remember(told);
		activity.remember(told);
		expect(texts()).toHaveLength(2);
		activity.clear();
		activity.remember(told);
		expect(texts()).toEqual([]);
	});

	it('leaves out what came as an event already, and keeps its order by time', () => {
		activity.record(stored());
		activity.record(dead);
		vi.advanceTimersByTime(100);
		activity.remember(past({ events: [event('a', 300, 1, stored('a.00.7')), event('a', 1, 2, stored()), event('b', 0, 2, stored()), event('a', 0, 3, dead), event('b', 2, 3, dead)] }));
		expect(texts()).toEqual(['Saved x', 'Saved x', 'c is down']);
		expect(activity.entries[0]?.at).toBe(NOW - 300_000);
		expect(new Set(activity.entries.map((e) => e.id)).size).toBe(3);
	});

	it('says what others tell for the first time, so that it can be shown as it happens', () => {
		const moved: PastEvent = { type: 'moved', cid: 'c', from: 'b', to: 'a', bytes: 1 };
		const told = past({ events: [event('b', 2, 1, moved), event('a', 1, 1, moved)] });
		expect(activity.remember(told).map((e) => e.node)).toEqual(['b']);
		expect(activity.remember(told)).toEqual([]);
	});

	it('dates a file by when it was stored, not by when a member that joined learnt of it', () => {
		const old = (version: string, minutesAgo: number): PastEvent => ({ ...stored(version), created_at: at(minutesAgo * 60) }) as PastEvent;
		activity.remember(past({ events: [event('c', 240, 1, old('b.00.1', 20)), event('a', 1200, 1, old('b.00.1', 20)), event('c', 240, 2, old('b.00.2', 90))] }));
		activity.record(old('b.00.3', 10));
		activity.record(old('b.00.4', 90));
		vi.advanceTimersByTime(100);
		expect(activity.entries.map((e) => (NOW - e.at) / 60_000)).toEqual([20, 10]);
	});

	it('keeps rare events in a flood of writes, and counts each write once with the bursts of the node', () => {
		const write = (number: number) => ({ ...stored(`b.00.${number}`), created_at: at(3_000 - number) }) as PastEvent;
		activity.note({ topic: 'membership', tone: 'bad', text: 'c is down' }, NOW - 3_500_000);
		for (let number = 0; number < 2_500; number++) activity.record(write(number));
		vi.advanceTimersByTime(100);
		expect([texts()[0], activity.lacksWrites]).toEqual(['c is down', true]);
		const bursts = [{ folder: '', first_at: at(3_000), last_at: at(701), saved: 2_300, deleted: 0 }];
		const answer = past({ bursts, events: Array.from({ length: 200 }, (_, index) => event('a', 0, index, write(2_300 + index))) });
		for (let round = 0; round < 2; round++) {
			activity.remember(answer);
			activity.takeBursts(answer);
		}
		expect(activity.entries.reduce((sum, { write, burst }) => sum + (burst?.saved ?? Number(!!write)), 0)).toBe(2_500);
		expect(activity.lacksWrites).toBe(false);
	});

	it('does not bring back what was cleared', () => {
		activity.record(stored());
		vi.advanceTimersByTime(100);
		activity.clear();
		activity.remember(past({ events: [event('a', 0, 1, stored()), event('b', 0, 1, stored())] }));
		expect(texts()).toEqual([]);
	});

	it('leaves out kinds that it does not know', () => {
		activity.remember(past({ events: [{ ...event('a', 1, 1, dead), event: { type: 'new' } as never }] }));
		expect(texts()).toEqual([]);
	});

	it('begins the graphs, with sums where every member had measured', () => {
		activity.measure({ at: NOW - 500, received: 1, sent: 1, queue: 1, under: 0, moving: 0 });
		activity.remember(past({ samples: [sample(43, 2), sample(33, 2), sample(13, 2), sample(0, 2)], cluster: [sample(50, 7), sample(40, 8), sample(20, 9)] }));
		expect(activity.samples.map((s) => [s.at - NOW, s.received, s.queue])).toEqual([
			[-43_000, 5, 7],
			[-33_000, 5, 8],
			[-13_000, 5, null],
			[-500, 1, 1]
		]);
		expect(activity.series('queue').map((s) => s.value)).toEqual([7, 8, 1]);
		vi.setSystemTime(NOW + 20_000);
		activity.remember(past({ samples: [sample(43, 2), sample(13, 2)], cluster: [sample(20, 9)] }));
		expect(activity.samples).toHaveLength(4);
		expect(activity.series('queue').map((s) => s.value)).toEqual([7, 8, 9, 1]);
		expect(activity.span(NOW)).toBe(120_000);
	});

	it('counts in the time of this browser', () => {
		activity.remember(past({ events: [event('a', 0, 1, dead)], samples: [sample(60, 1)] }), 30_000);
		expect(activity.entries[0]?.at).toBe(NOW - 30_000);
		expect(activity.samples[0]?.at).toBe(NOW - 90_000);
	});
});
