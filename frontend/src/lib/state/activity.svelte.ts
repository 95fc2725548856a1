/**
 * What happened lately, and what was measured in the last hour.
 *
 * The members remember both. The page begins with what they tell and goes on with what it sees itself: the events
 * of its own node as they happen, those of the others when it asks again. What it alone knows is the connection.
 */
import type { ClusterEvent, Recent } from '$lib/api';
import { isKnown } from '$lib/api/events';
import { bytes, plural } from '$lib/format/format';
import type { Sample } from '$lib/ring/chart';
import { load, save } from './stored';

export type Topic = 'membership' | 'writes' | 'repair' | 'scrub' | 'conflicts' | 'connection';
export type Tone = 'plain' | 'good' | 'warn' | 'bad' | 'info';

export interface Entry {
	id: number;
	at: number;
	topic: Topic;
	tone: Tone;
	text: string;
	/** What makes it the same as another, where it is not its text. */
	what?: string;
	/** One of many of its kind, each of which means little. */
	fine?: boolean;
	/** The member that tells it, where it is not the one that serves this page. */
	by?: string;
	/** What it is about, for a link. */
	node?: string;
	name?: string;
	write?: Write;
	burst?: Burst;
}

/** Writes that followed each other closely. The entry has the time of the last one. */
export interface Burst {
	caller?: string | null | undefined;
	/** Contains all their names. */
	folder: string;
	firstAt: number;
	saved: number;
	deleted: number;
}

/** A save or a deletion. */
export interface Write {
	name: string;
	isDeletion: boolean;
	caller?: string | null;
	/** By the writing node's clock. */
	createdAt?: string | null;
}

export interface Measured {
	at: number;
	received: number | null;
	sent: number | null;
	queue: number | null;
	under: number | null;
	moving: number | null;
}

const MOST_ENTRIES = 2_000;
const KEEP_MS = 3_600_000;
const SAVE_ENTRIES = 100;
/** Clocks differ, and an event takes its time: so far apart two that say the same are one. */
const SAME_MS = 5_000;
const SAME_ELSEWHERE_MS = 30_000;
/** What every member sees for itself. */
const SHARED = new Set<ClusterEvent['type']>(['written', 'member', 'roster', 'health', 'conflict', 'leaving']);

/** Frames of a graph, in milliseconds. */
const SPANS = [120_000, 300_000, 600_000, 1_800_000];

/** An event in plain words; `by`: the member that tells it, where it is not the one that serves this page. */
export function describe(event: ClusterEvent, by?: string): Omit<Entry, 'id' | 'at'> | null {
	const here = by ? `on ${by}` : 'here';
	switch (event.type) {
		case 'member': {
			const said = {
				joining: ['info', 'is joining'],
				alive: ['good', 'is running'],
				suspect: ['warn', 'does not answer'],
				dead: ['bad', 'is down'],
				leaving: ['info', 'is leaving'],
				left: ['plain', 'has left']
			} as const;
			const [tone, words] = said[event.status];
			return { topic: 'membership', tone, text: `${event.node} ${words}`, node: event.node };
		}
		case 'roster':
			return {
				topic: 'membership',
				tone: 'info',
				text: `The machines are now ${event.members.join(', ')}`,
				what: `roster ${event.number}`
			};
		case 'ready':
			return event.ready
				? { topic: 'membership', tone: 'good', text: `${by ?? 'This machine'} is ready` }
				: { topic: 'membership', tone: 'warn', text: `${by ?? 'This machine'} is not ready any more` };
		case 'written':
			return {
				topic: 'writes',
				tone: 'plain',
				text: `${event.deleted ? 'Deleted' : 'Saved'} ${event.name}`,
				write: { name: event.name, isDeletion: event.deleted, caller: event.by, createdAt: event.created_at },
				what: event.version,
				...(event.deleted ? {} : { name: event.name })
			};
		case 'delivered':
			return {
				topic: 'repair',
				tone: 'good',
				text: `${event.node} got ${plural(event.chunks, 'copy', 'copies')} that it had missed`,
				node: event.node
			};
		case 'repair_started':
			// Whom it was for turned out to have everything.
			if (event.chunks === 0) return null;
			return {
				topic: 'repair',
				tone: 'info',
				text: `Copying ${plural(event.chunks, 'piece')} to ${event.node}`,
				node: event.node
			};
		case 'repaired':
			if (event.chunks === 0) return null;
			return {
				topic: 'repair',
				tone: 'good',
				text: `Copied ${plural(event.chunks, 'piece')} (${bytes(event.bytes)}) to ${event.node}`,
				node: event.node
			};
		case 'moved':
			return {
				topic: 'repair',
				tone: 'plain',
				text: `A piece of ${bytes(event.bytes)} went from ${event.from} to ${event.to}`,
				fine: true,
				node: event.to
			};
		case 'released':
			return {
				topic: 'repair',
				tone: 'plain',
				text: `Removed ${plural(event.chunks, 'spare copy', 'spare copies')} ${here}`
			};
		case 'collected':
			return {
				topic: 'repair',
				tone: 'plain',
				text: `Freed ${bytes(event.bytes)} of deleted files ${here}`
			};
		case 'leaving':
			return {
				topic: 'membership',
				tone: 'info',
				text: `${event.node} is leaving: ${plural(event.left_chunks, 'piece')} left to hand off`,
				node: event.node
			};
		case 'quarantined':
			return { topic: 'scrub', tone: 'bad', text: `A damaged piece of a file was set aside ${here}`, what: `${event.cid} ${here}` };
		case 'scrubbed':
			return event.bad > 0
				? {
						topic: 'scrub',
						tone: 'bad',
						text: `Disk check ended ${here}: ${event.bad} of ${plural(event.checked, 'piece')} failed`
					}
				: { topic: 'scrub', tone: 'good', text: `Disk check ended ${here}: ${plural(event.checked, 'piece')} intact` };
		case 'conflict':
			return { topic: 'conflicts', tone: 'warn', text: `${event.name} was changed in two places at once`, name: event.name };
		case 'health': {
			const words = {
				ok: ['good', 'healthy'],
				degraded: ['warn', 'not fully healthy'],
				'at-risk': ['bad', 'at risk'],
				unavailable: ['bad', 'partly unavailable']
			} as const;
			const [tone, word] = words[event.status];
			return { topic: 'repair', tone, text: `Your storage is ${word}` };
		}
		case 'lagged':
			return {
				topic: 'connection',
				tone: 'warn',
				text: `${plural(event.missed, 'event')} dropped because they arrived too fast`
			};
	}
}

/**
 * When it happened, in this browser's time, where it was told at `told`. A member that starts or joins tells of
 * what it learns, which may have been written long ago.
 */
const whenOf = (event: ClusterEvent, told: number, ahead: number): number =>
	Math.min(told, ((event.type === 'written' && Date.parse(event.created_at ?? '')) || Infinity) - ahead);

/** The start of the slot that a member's sample adds to. */
const slot = (at: number, seconds: number) => Math.floor(at / (seconds * 1000)) * seconds * 1000;

export class Activity {
	entries = $state.raw<Entry[]>(load('session', 'entries', (v) => (Array.isArray(v) ? (v as Entry[]) : null)) ?? []);
	samples = $state.raw<Measured[]>([]);
	/** Members whose past is missing, for they did not answer. */
	silent = $state.raw<string[]>([]);
	/** Writes were dropped here. The next answer for the whole hour counts them. */
	lacksWrites = false;
	#clearedAt = 0;
	#next = this.entries.reduce((most, entry) => Math.max(most, entry.id), 0) + 1;
	/** When this page began to see for itself. */
	#began = Infinity;
	#known = new Set<string>();
	/** What came as an event of its own, also where it was cleared since. */
	#heard: Pick<Entry, 'text' | 'what' | 'at'>[] = [];
	#pending: Entry[] = [];
	#flushing = false;

	/** Takes an event of this page's own node; `ahead` as in {@link remember}. */
	record(event: ClusterEvent, ahead = 0): void {
		const described = describe(event);
		if (event.type === 'lagged') this.lacksWrites = true;
		if (described) this.note(described, whenOf(event, Date.now(), ahead));
	}

	note(entry: Omit<Entry, 'id' | 'at'>, at = Date.now()): void {
		if (Date.now() - at > KEEP_MS) return;
		this.#pending.push({ ...entry, id: this.#next++, at });
		this.#heard.push({ ...entry, at });
		if (this.#heard.length > 2 * MOST_ENTRIES) this.#heard.splice(0, MOST_ENTRIES);
		if (this.#flushing) return;
		// A storm of events is shown in one go.
		this.#flushing = true;
		setTimeout(() => {
			this.#flushing = false;
			this.#show(this.#pending);
			this.#pending = [];
		}, 50);
	}

	/**
	 * Takes what the members remember, and answers what of it other members have told for the first time.
	 * `ahead`: milliseconds by which the node's clock is before this one's.
	 */
	remember(past: Recent, ahead = 0): Recent['events'] {
		this.silent = past.silent ?? [];
		this.#measured(past, ahead);
		const found: Entry[] = [];
		const others: Recent['events'] = [];
		for (const { node, at: told, number, event } of past.events) {
			const key = `${node}/${told}/${number}`;
			if (!isKnown(event) || this.#known.has(key)) continue;
			this.#known.add(key);
			const at = whenOf(event, Date.parse(told) - ahead, ahead);
			if (Date.now() - at > KEEP_MS) continue;
			const own = node === past.node;
			if (!own) others.push({ node, at: told, number, event });
			const shared = SHARED.has(event.type);
			const described = describe(event, own || shared ? undefined : node);
			if (!described) continue;
			const same = (entry: Pick<Entry, 'text' | 'what' | 'at'>) =>
				described.what !== undefined
					? entry.what === described.what
					: entry.text === described.text && Math.abs(entry.at - at) < (own ? SAME_MS : SAME_ELSEWHERE_MS);
			// It came as an event already; or another member has told what all see.
			if ((own || shared) && this.#heard.some(same)) continue;
			if (shared && (found.some(same) || this.entries.some(same))) continue;
			found.push({ ...described, id: this.#next++, at, ...(own || shared ? {} : { by: node }) });
		}
		if (found.length) this.#show(found);
		return others;
	}

	/** Takes the bursts of an answer for the whole hour, in place of the entries that they count. */
	takeBursts({ bursts = [], events }: Recent, ahead = 0): void {
		this.lacksWrites = false;
		if (bursts.length === 0) return;
		const counted = bursts.map(({ by, folder, first_at, last_at, saved, deleted }): Entry => {
			const burst = { caller: by, folder, firstAt: Date.parse(first_at) - ahead, saved, deleted };
			return { id: this.#next++, at: Date.parse(last_at) - ahead, topic: 'writes', tone: 'plain', text: '', burst };
		});
		const end = Math.max(...counted.map(({ at }) => at));
		const listed = events.flatMap(({ event }) => (event.type === 'written' ? event.version : []));
		this.entries = this.entries.filter(({ burst, write, at, what = '' }) => !burst && (!write || at > end || listed.includes(what)));
		this.#show(counted.filter(({ at }) => at > this.#clearedAt));
	}

	#measured(past: Recent, ahead: number): void {
		const sums = new Map((past.cluster ?? []).map((s) => [Date.parse(s.at), s]));
		// In the last slot not everybody has measured yet.
		const whole = Date.now() + ahead - 2_000 * past.interval_secs;
		const first = Math.min(this.#began, ...this.samples.slice(0, 1).map((s) => s.at));
		const told = new Map<number, Measured>();
		const before = past.samples
			.map((own) => {
				const sum = Date.parse(own.at) < whole ? sums.get(slot(Date.parse(own.at), past.interval_secs)) : undefined;
				const measured: Measured = {
					at: Date.parse(own.at) - ahead,
					received: own.received,
					sent: own.sent,
					queue: sum?.queue ?? null,
					under: sum?.under_replicated ?? null,
					moving: sum?.moving ?? null
				};
				if (sum) told.set(measured.at, measured);
				return measured;
			})
			.filter((s) => s.at < first);
		// By now the others have measured what was missing the last time.
		const late = (s: Measured) => s.queue === null && told.has(s.at);
		if (before.length || this.samples.some(late)) this.samples = [...before, ...this.samples.map((s) => (late(s) ? (told.get(s.at) ?? s) : s))];
	}

	#show(entries: Entry[]): void {
		let surplus = this.entries.length + entries.length - MOST_ENTRIES;
		if (surplus > 0) this.lacksWrites = true;
		const all = [...this.entries, ...entries].sort((a, b) => a.at - b.at || a.id - b.id);
		// The frequent kinds give way first.
		this.entries = all.filter(({ write, fine }) => !(write || fine) || surplus-- <= 0).slice(-MOST_ENTRIES);
	}

	measure(sample: Measured): void {
		this.#began = Math.min(this.#began, sample.at);
		this.samples = [...this.samples.filter((s) => sample.at - s.at < KEEP_MS), sample];
	}

	/** The least frame that all that was measured fits into: a node that has just begun has no hour to show. */
	span(now: number): number {
		const age = now - (this.samples[0]?.at ?? now);
		return SPANS.find((span) => age <= span) ?? KEEP_MS;
	}

	series(key: Exclude<keyof Measured, 'at'>): Sample[] {
		return this.samples.flatMap((s) => (s[key] === null ? [] : { at: s.at, value: s[key] }));
	}

	clear(): void {
		this.#clearedAt = Date.now();
		this.entries = [];
	}

	/** Keeps over a reload what no node can tell: how the connection to it was. */
	save(): void {
		const own = this.entries.filter((e) => e.topic === 'connection' && Date.now() - e.at < KEEP_MS);
		save('session', 'entries', own.slice(-SAVE_ENTRIES));
	}
}

export const activity = new Activity();
