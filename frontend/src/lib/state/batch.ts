/** Files that were picked or dropped together, and how their names are settled. */
import { api, ApiError, type FileEntry } from '$lib/api';
import { beside } from '$lib/format/names';

/** What to do if a name is taken: replace the stored file, keep only that, or keep both. */
export type Answer = 'replace' | 'keep' | 'both';

const PAGE = 1_000;

export class Batch {
	/** The user's choice for collisions that the dialog has not shown. */
	answer: Answer | null = null;
	readonly #repeated = new Set<string>();
	readonly #claims = new Map<string, number>();
	readonly #lastNumbers = new Map<string, number>();
	readonly #numbered = new Map<string, FileEntry[]>();

	constructor(names: string[] = []) {
		const seen = new Set<string>();
		for (const name of names) (seen.has(name) ? this.#repeated : seen).add(name);
	}

	/** Whether several of the files have this name. Phones may call every photo `image.jpg`. */
	repeats(name: string): boolean {
		return this.#repeated.has(name);
	}

	/** Gives its names those of a renamed folder. */
	follow(rename: (name: string) => string): void {
		for (const name of [...this.#repeated]) this.#repeated.add(rename(name));
		for (const numbers of [this.#claims, this.#lastNumbers]) for (const [name, number] of [...numbers]) numbers.set(rename(name), number);
	}

	/** Reserves a name for an upload; false if another upload of the batch has it. */
	claim(name: string, uploadId: number): boolean {
		if (!this.#claims.has(name)) this.#claims.set(name, uploadId);
		return this.#claims.get(name) === uploadId;
	}

	/** A numbered name that no upload of the batch has tried yet. */
	nextName(name: string): string {
		const number = (this.#lastNumbers.get(name) ?? 0) + 1;
		this.#lastNumbers.set(name, number);
		return beside(name, number);
	}

	/** The files that earlier uploads of `name` have stored under numbered names. */
	async numberedFiles(name: string, signal: AbortSignal): Promise<FileEntry[]> {
		const files = this.#numbered.get(name) ?? (await listNumbered(name, signal));
		this.#numbered.set(name, files);
		return files;
	}
}

async function listNumbered(name: string, signal: AbortSignal): Promise<FileEntry[]> {
	const first = beside(name, 1);
	const prefix = first.slice(0, first.lastIndexOf('1)'));
	const files: FileEntry[] = [];
	let after: string | null | undefined;
	try {
		do {
			const page = await api.list({ prefix, after, delimiter: '/', limit: PAGE }, signal);
			files.push(...page.files.filter((file) => file.name === beside(name, parseInt(file.name.slice(prefix.length)))));
			after = page.next;
		} while (after);
	} catch (error) {
		// A key that may not list the folder can still upload.
		if (!(error instanceof ApiError)) throw error;
	}
	return files;
}
