/** Limits how many tasks work at once. A task can give up its slot while it waits for something else. */
export class Slots<Task> {
	readonly #holders = new Set<Task>();
	readonly #waiting: { task: Task; resume: () => void }[] = [];

	constructor(readonly limit: number) {}

	get hasRoom(): boolean {
		return this.#holders.size < this.limit;
	}

	/** Waits until `task` has a slot. A free one is taken before this returns. */
	async acquire(task: Task): Promise<void> {
		if (this.hasRoom || this.#holders.has(task)) this.#holders.add(task);
		else await new Promise<void>((resume) => this.#waiting.push({ task, resume }));
	}

	/** Passes the slot of `task`, if it has one, to the task that has waited longest. */
	release(task: Task): void {
		if (!this.#holders.delete(task)) return;
		const next = this.#waiting.shift();
		if (!next) return;
		this.#holders.add(next.task);
		next.resume();
	}
}
