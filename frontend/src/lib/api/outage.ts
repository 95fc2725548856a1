/**
 * Notices that the machine behind this page's address has gone silent, and finds the one that takes the address over.
 *
 * A browser has six connections to a host. Idle ones to a dead machine swallow requests, and in Chromium an unanswered
 * attempt to connect keeps its slot for two minutes, even if its request is cancelled. So during an outage, requests wait
 * here, and probes are rare enough to leave a slot for the new machine.
 */
import { anySignal, timeoutSignal } from './signals';

const TICK_MS = 1_000;
/** The node is probed after this long without a response. */
const QUIET_MS = 3_000;
/** A probe that hangs for this long starts an outage. */
const SILENT_MS = 8_000;
/**
 * The timeouts of successive probes. Five probes and the browser's own second attempt fill a pool for two minutes.
 * The long one avoids a lookup just before a TTL of 60 s ends, because Chromium keeps any answer for another minute.
 */
const FIRST_PROBES_MS = [19_000, 19_000, 36_000];
const LATER_PROBES_MS = 26_000;
const FLUSH_MS = 2_000;
/** Twice the connections of a pool, because a live one can serve several probes. */
const FLUSH_PROBES = 12;
/** The browser keeps a pool of connections for requests without credentials, and another for uploads and media. */
const API_POOL = 'omit';
const UPLOAD_POOL = 'same-origin';
const POOLS: RequestCredentials[] = [API_POOL, UPLOAD_POOL];

class Outage {
	#isOn = false;
	#heardAt = Date.now();
	#failedProbes = 0;
	#attempt = new AbortController();
	#endListeners = new Set<() => void>();

	get isOn(): boolean {
		return this.#isOn;
	}

	/** Watches while the page is visible, until the returned function is called. */
	watch(onStart: () => void): () => void {
		let isBusy = false;
		const timer = setInterval(async () => {
			const isQuiet = !document.hidden && Date.now() - this.#heardAt >= QUIET_MS;
			if (isBusy || !(this.#isOn || isQuiet)) return;
			isBusy = true;
			await this.#check(onStart);
			isBusy = false;
		}, TICK_MS);
		return () => {
			clearInterval(timer);
			this.#end();
		};
	}

	/** Records a sign of life from the node. */
	heard(): void {
		this.#heardAt = Date.now();
		this.#failedProbes = 0;
	}

	/** Replaces a probe that hangs with a new one. */
	retry(): void {
		this.#attempt.abort();
	}

	/** Calls back at the end of each outage, until the returned function is called. */
	whenOver(callback: () => void): () => void {
		this.#endListeners.add(callback);
		return () => this.#endListeners.delete(callback);
	}

	/** Waits until the current outage ends, or `signal` aborts. */
	wait(signal: AbortSignal): Promise<void> {
		return new Promise((resolve) => {
			const finish = () => {
				unsubscribe();
				resolve();
			};
			const unsubscribe = this.whenOver(finish);
			if (signal.aborted) finish();
			else signal.addEventListener('abort', finish);
		});
	}

	/** Probes once. A refused connection starts no outage: requests then fail at once, and hold no slot. */
	async #check(onStart: () => void): Promise<void> {
		const startedAt = Date.now();
		const silence = setInterval(() => {
			if (this.#isOn || Date.now() - Math.max(startedAt, this.#heardAt) < SILENT_MS) return;
			this.#isOn = true;
			onStart();
		}, TICK_MS);
		// One busy pool is no outage. During an outage, the API's slots are saved for the new machine.
		const pools: RequestCredentials[] = this.#isOn ? [UPLOAD_POOL] : POOLS;
		this.#attempt = new AbortController();
		const timeout = timeoutSignal(FIRST_PROBES_MS[this.#failedProbes] ?? LATER_PROBES_MS);
		const isAnswered = await answers(pools, anySignal([this.#attempt.signal, timeout]));
		clearInterval(silence);
		if (!isAnswered) {
			this.#failedProbes += 1;
			return;
		}
		this.heard();
		if (this.#isOn) {
			await closeDeadConnections();
			this.#end();
		}
	}

	#end(): void {
		this.#isOn = false;
		for (const listener of this.#endListeners) listener();
	}
}

async function probe(credentials: RequestCredentials, signal: AbortSignal): Promise<void> {
	const response = await fetch('/healthz', { cache: 'no-store', credentials, redirect: 'manual', signal });
	await response.text();
}

async function answers(pools: RequestCredentials[], signal: AbortSignal): Promise<boolean> {
	try {
		await Promise.any(pools.map((pool) => probe(pool, signal)));
		return true;
	} catch {
		return false;
	}
}

/** Sends a request on every idle connection. The browser closes those on which it times out. */
async function closeDeadConnections(): Promise<void> {
	const timeout = timeoutSignal(FLUSH_MS);
	await Promise.allSettled(POOLS.flatMap((pool) => Array.from({ length: FLUSH_PROBES }, () => probe(pool, timeout))));
}

export const outage = new Outage();
