/** The request behind a form: whether it is running, and why it failed. */
import { ApiError } from '$lib/api';
import { duration } from '$lib/format/format';
import { explain } from './explain';
import { work } from './work.svelte';

export class Submission {
	busy = $state(false);
	error = $state<string | null>(null);

	/** `messages` replace the node's own, by kind of problem. */
	constructor(private readonly messages: Record<string, string> = {}) {}

	async run(action: () => Promise<void>): Promise<void> {
		[this.busy, this.error] = [true, null];
		try {
			await work.track(null, action);
		} catch (error) {
			this.error = this.#explain(error);
		}
		this.busy = false;
	}

	/** A submit handler that runs `action`. */
	handler(action: () => Promise<void>): (event: Event) => void {
		return (event) => {
			event.preventDefault();
			void this.run(action);
		};
	}

	#explain(error: unknown): string {
		if (!(error instanceof ApiError)) return explain(error);
		const wait = duration(error.retryAfter ?? 60);
		if (error.kind === 'too-many-codes') return `Too many wrong codes. Try again in ${wait}, or use a recovery code.`;
		if (error.status === 429) return `Too many attempts. Try again in ${wait}.`;
		return this.messages[error.kind] ?? explain(error);
	}
}
