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
/** The timeout of a probe during an outage: two minutes, shared by six connections. */
const RETRY_MS = 20_000;
const FLUSH_MS = 2_000;
/** Twice the connections of a pool, because a live one can serve several probes. */
const FLUSH_PROBES = 12;
/** Each has its own connections. API requests use the first, and uploads and media the second. */
const POOLS: RequestCredentials[] = ['omit', 'same-origin'];

class Outage {
	#isOn = false;
	#heardAt = Date.now();
	#attempt = new AbortController();
	#endListeners = new Set<() => void>();

	get isOn(): boolean {
		return this.#isOn;
	}

	/** Watches while the page is visible, until the returned function is called. */
	watch(onStart: () => void): () => void {
		let isBusy = false;
		const timer = setInterval(async () => {
			if (isBusy) return;
			isBusy = true;
			if (this.#isOn) await this.#reconnect();
			else if (!document.hidden && (await this.#isSilent())) {
				this.#isOn = true;
				onStart();
			}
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

	/** A refused connection is not silence: requests then fail at once, and hold no slot. */
	async #isSilent(): Promise<boolean> {
		const heardAt = this.#heardAt;
		if (Date.now() - heardAt < QUIET_MS) return false;
		const timeout = timeoutSignal(SILENT_MS);
		if ((await answers(timeout)) || !timeout.aborted) this.heard();
		return this.#heardAt === heardAt;
	}

	async #reconnect(): Promise<void> {
		this.#attempt = new AbortController();
		if (!(await answers(anySignal([this.#attempt.signal, timeoutSignal(RETRY_MS)])))) return;
		await closeDeadConnections();
		this.heard();
		this.#end();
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

async function answers(signal: AbortSignal): Promise<boolean> {
	try {
		await Promise.any(POOLS.map((pool) => probe(pool, signal)));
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
