/** The deadline of every wait. It only ends a test that hangs. */
export const DEADLINE_MS = 300_000;

/** Waits for a state, never for a time: `check` is asked until it says something true. */
export async function eventually(what, check) {
	const end = Date.now() + DEADLINE_MS;
	let last;
	let pause = 20;
	for (;;) {
		try {
			const value = await check();
			if (value) return value;
			last = value;
		} catch (error) {
			last = error;
		}
		if (Date.now() > end) throw new Error(`not within ${DEADLINE_MS} ms: ${what} (last: ${last})`);
		await new Promise((resolve) => setTimeout(resolve, pause));
		// What takes long is asked for less often: asking takes from those who work on it.
		pause = Math.min(pause * 1.5, 1_000);
	}
}
