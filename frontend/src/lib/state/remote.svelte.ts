/** A value that a page reads from the node. The last value stays visible while it is read again. */
export class Remote<T> {
	value = $state.raw<T | null>(null);
	error = $state.raw<Error | null>(null);
	loading = $state(false);
	readonly #read: (signal: AbortSignal) => Promise<T>;
	#abort: AbortController | null = null;

	constructor(read: (signal: AbortSignal) => Promise<T>) {
		this.#read = read;
	}

	/** Reads the value, and cancels a read that is still running. `read` replaces the usual request, for example to append a page. */
	async load(read: (signal: AbortSignal) => Promise<T> = this.#read): Promise<void> {
		this.stop();
		const { signal } = (this.#abort = new AbortController());
		this.loading = true;
		try {
			const value = await read(signal);
			if (signal.aborted) return;
			[this.value, this.error] = [value, null];
		} catch (error) {
			if (signal.aborted) return;
			this.error = error instanceof Error ? error : new Error(String(error));
		}
		this.loading = false;
	}

	stop(): void {
		this.#abort?.abort();
	}

	/** For `onMount` and `$effect`: loads the value, and returns the function that cancels the request. */
	start(): () => void {
		void this.load();
		return () => this.stop();
	}

	/** Like `start`, and reads the value again at this interval while the page is visible. A slow read is left to finish. */
	poll(everyMs: number): () => void {
		const stop = this.start();
		const timer = setInterval(() => {
			if (!this.loading && !document.hidden) void this.load();
		}, everyMs);
		return () => {
			clearInterval(timer);
			stop();
		};
	}
}
