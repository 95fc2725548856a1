/**
 * Work that stops with this page.
 *
 * A phone closes a page without asking. So each job is noted in the browser's storage while it runs, and the next page reports the
 * notes that no open tab claims.
 */
import { untrack } from 'svelte';
import { load, save } from './stored';

export interface Job {
	/** Such as "Moving Photos". */
	title: string;
	/** The folder in whose trash an interruption leaves files. */
	trashFolder?: string | undefined;
}

interface JobNote extends Job {
	id: number;
	/** A checksum, because a visitor's id is part of their link, which must not stay in the browser. */
	caller: number;
}

export const MAX_NOTES = 20;
/** How long other tabs have to claim their jobs. */
const CLAIM_MS = 1_500;

const checksum = (text: string): number => new TextEncoder().encode(text).reduce((sum, byte) => (sum * 257 + byte) >>> 0, 0);
const loadNotes = (): JobNote[] => load('local', 'jobs', (value) => (Array.isArray(value) ? value.filter((note) => typeof note?.title === 'string') : null)) ?? [];
const saveNotes = (notes: JobNote[]): void => save('local', 'jobs', notes.length > 0 ? notes.slice(-MAX_NOTES) : null);
const removeNote = (id: number): void => saveNotes(loadNotes().filter((note) => note.id !== id));

export class WorkTracker {
	/** The jobs that an earlier page of this caller did not finish. */
	interrupted = $state.raw<JobNote[]>([]);
	#running = $state.raw<{ id: number; job: Job | null }[]>([]);
	#caller: number | null = null;

	get isRunning(): boolean {
		return this.#running.length > 0;
	}

	get jobs(): Job[] {
		return this.#running.flatMap(({ job }) => job ?? []);
	}

	/** Counts as work until the returned function is called. Without a job, the next page is not told. */
	begin(job: Job | null): () => void {
		const id = Math.random();
		untrack(() => (this.#running = [...this.#running, { id, job }]));
		if (job && this.#caller !== null) saveNotes([...loadNotes(), { ...job, id, caller: this.#caller }]);
		return () => {
			// In an effect's teardown, Svelte would give the list as it was before the latest changes.
			queueMicrotask(() => (this.#running = this.#running.filter((other) => other.id !== id)));
			// A browser may fail the requests of a page that it unloads, which ends the job. Such a page runs no more timers.
			if (job) setTimeout(() => removeNote(id));
		};
	}

	async track<T>(job: Job | null, act: () => Promise<T>): Promise<T> {
		const end = this.begin(job);
		try {
			return await act();
		} finally {
			end();
		}
	}

	/** Looks for a caller's interrupted jobs, and notes new ones, until the returned function is called. */
	start(callerId: string): () => void {
		const caller = checksum(callerId);
		this.#caller = caller;
		let unclaimed = loadNotes().map(({ id }) => id);
		const runningIds = (): number[] => this.#running.map(({ id }) => id);
		const tabs = new BroadcastChannel('kepler.jobs');
		tabs.onmessage = ({ data }: MessageEvent<'ask' | number[]>) => {
			if (data === 'ask') return tabs.postMessage(runningIds());
			unclaimed = unclaimed.filter((id) => !data.includes(id));
			this.interrupted = this.interrupted.filter(({ id }) => !data.includes(id));
		};
		if (unclaimed.length > 0) tabs.postMessage('ask');
		const timer = setTimeout(() => {
			this.interrupted = loadNotes().filter((note) => note.caller === caller && unclaimed.includes(note.id) && !runningIds().includes(note.id));
		}, CLAIM_MS);
		return () => {
			clearTimeout(timer);
			tabs.close();
			this.#caller = null;
			this.interrupted = [];
		};
	}

	dismiss(id: number): void {
		removeNote(id);
		this.interrupted = this.interrupted.filter((note) => note.id !== id);
	}
}

export const work = new WorkTracker();
