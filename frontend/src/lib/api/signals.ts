/** `AbortSignal.any` and `AbortSignal.timeout`, which Safari 15 lacks. */

/** Aborts when the first of `signals` does. The browser's own function leaves no listener on a long-lived signal. */
export const anySignal = (signals: AbortSignal[]): AbortSignal => AbortSignal.any?.(signals) ?? listenToAll(signals);

export function timeoutSignal(ms: number): AbortSignal {
	const timeout = new AbortController();
	setTimeout(() => timeout.abort(), ms);
	return timeout.signal;
}

function listenToAll(signals: AbortSignal[]): AbortSignal {
	const any = new AbortController();
	for (const signal of signals) {
		if (signal.aborted) any.abort(signal.reason);
		else signal.addEventListener('abort', () => any.abort(signal.reason), { signal: any.signal });
	}
	return any.signal;
}
