const QUIET_MS = 15_000;
const INPUTS = ['pointerdown', 'keydown'];

/** Runs `action` once: at the user's first click or key, or after a quiet while. The returned function cancels it. */
export function afterFirstLoad(action: () => void): () => void {
	const timer = setTimeout(run, QUIET_MS);
	for (const input of INPUTS) addEventListener(input, run, true);

	function cancel(): void {
		clearTimeout(timer);
		for (const input of INPUTS) removeEventListener(input, run, true);
	}

	function run(): void {
		cancel();
		action();
	}

	return cancel;
}
