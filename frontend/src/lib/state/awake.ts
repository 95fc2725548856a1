/** Keeps the screen on until the returned function is called. Browsers allow this only on https and localhost. */
export function keepScreenOn(): () => void {
	if (!('wakeLock' in navigator)) return () => {};
	let lock: Promise<WakeLockSentinel | null> | undefined;
	// The browser releases the lock whenever the page is hidden, and may refuse it to save power.
	const acquire = (): void => {
		if (!document.hidden) lock = navigator.wakeLock.request('screen').catch(() => null);
	};
	acquire();
	document.addEventListener('visibilitychange', acquire);
	return () => {
		document.removeEventListener('visibilitychange', acquire);
		void lock?.then((held) => held?.release());
	};
}
