/** Small files that share a request, and with it the nodes' commits. A page takes the files that are waiting, and never waits for more. */
import { ApiError, problem, Unreachable } from './http';
import type { Durability, FileOutcome, PageOutcomes, Receipt } from './types';
import { sendBody, type UploadOptions } from './upload';

/** The largest file that goes in a page. */
export const SMALL_BYTES = 64 << 10;
/** A node's limit, including the index. */
const MAX_PAGE_BYTES = 1 << 20;
const PAGES_AT_ONCE = 2;
/** The range of the limit for a page's files. It starts low, because each write has a deadline also on a slow cluster. */
const SMALLEST_PAGE = 16;
const LARGEST_PAGE = 128;
/** Pages grow while they are answered within this time, and shrink otherwise. */
const TARGET_LATENCY_MS = 2_000;
/** After so many failed pages, files go alone. A proxy may drop the connection instead of refusing a page. */
const MAX_FAILED_PAGES = 3;

interface QueuedFile {
	options: UploadOptions;
	/** Its JSON in the index. */
	entry: string;
	content: ArrayBuffer;
	resolve: (receipt: Receipt | null) => void;
	reject: (error: unknown) => void;
}

export class PageSender {
	#waiting: QueuedFile[] = [];
	#inFlight = 0;
	#limit = SMALLEST_PAGE;
	#failures = 0;
	#wasRefused = false;

	constructor(readonly durability: Durability) {}

	/** False once pages were refused or have failed too often. */
	get isOpen(): boolean {
		return !this.#wasRefused && this.#failures < MAX_FAILED_PAGES;
	}

	/** Whether the next pages have enough files. The caller then starts no further ones, since their contents wait in memory. */
	get isFull(): boolean {
		return this.#waiting.length >= PAGES_AT_ONCE * this.#limit;
	}

	/**
	 * Stores a file as `upload` does. Null means that it was not stored, and needs a request of its own.
	 *
	 * A page that was sent is not aborted, so a cancelled file can still get a receipt.
	 */
	send(options: UploadOptions, content: ArrayBuffer): Promise<Receipt | null> {
		return new Promise((resolve, reject) => {
			this.#waiting.push({ options, entry: indexEntry(options, content.byteLength), content, resolve, reject });
			this.#dispatch();
		});
	}

	#dispatch(): void {
		for (const file of this.#waiting.splice(0)) {
			if (isCancelled(file)) file.reject(file.options.signal.reason);
			else if (this.isOpen) this.#waiting.push(file);
			else file.resolve(null);
		}
		while (this.#inFlight < PAGES_AT_ONCE && this.#waiting.length > 0) {
			const count = Math.min(this.#limit, countFitting(this.#waiting));
			void this.#sendPage(this.#waiting.splice(0, count));
		}
	}

	async #sendPage(files: QueuedFile[]): Promise<void> {
		const began = Date.now();
		this.#inFlight += 1;
		try {
			const outcomes = await post(files, this.durability);
			files.forEach((file, index) => settle(file, outcomes[index]));
			this.#adjustLimit(files.length, Date.now() - began);
		} catch (error) {
			this.#fail(files, error);
		}
		this.#inFlight -= 1;
		this.#dispatch();
	}

	#adjustLimit(count: number, latencyMs: number): void {
		if (latencyMs < TARGET_LATENCY_MS) this.#limit = Math.min(LARGEST_PAGE, Math.max(this.#limit, 2 * count));
		else this.#limit = Math.max(SMALLEST_PAGE, this.#limit >> 1);
	}

	/** A refused page has stored nothing. After any other failure its files may be stored, so they are not sent again unasked. */
	#fail(files: QueuedFile[], error: unknown): void {
		if (error instanceof ApiError && (error.status < 500 || error.status === 501)) {
			this.#wasRefused = true;
			for (const file of files) file.resolve(null);
		} else {
			this.#failures += 1;
			for (const file of files) file.reject(error);
		}
	}
}

const isCancelled = (file: QueuedFile): boolean => file.options.signal.aborted;

function indexEntry({ name, contentType, attributes, over }: UploadOptions, size: number): string {
	const condition = over === null ? { if_absent: true } : { if_match: over };
	return JSON.stringify({ name, size, content_type: contentType, attributes, ...condition });
}

/** How many of the first files fit into a page; at least one. */
function countFitting(files: QueuedFile[]): number {
	const encoder = new TextEncoder();
	let bytes = '[]\n'.length;
	for (const [index, { entry, content }] of files.entries()) {
		bytes += encoder.encode(`${entry},`).length + content.byteLength;
		if (bytes > MAX_PAGE_BYTES) return Math.max(1, index);
	}
	return files.length;
}

async function post(files: QueuedFile[], durability: Durability): Promise<FileOutcome[]> {
	const index = `[${files.map(({ entry }) => entry).join(',')}]\n`;
	const body = new Blob([index, ...files.map(({ content }) => content)]);
	const onProgress = (sent: number): void => {
		for (const file of files) {
			if (!isCancelled(file)) file.options.onProgress(Math.floor((file.content.byteLength * sent) / body.size));
		}
	};
	const abort = new AbortController();
	const onCancel = (): void => {
		if (files.every(isCancelled)) abort.abort();
	};
	for (const { options } of files) options.signal.addEventListener('abort', onCancel);
	try {
		const headers = { 'Content-Type': 'application/octet-stream' };
		const outcomes = await sendBody<PageOutcomes>('POST', `/v1/pages?durability=${durability}`, headers, body, onProgress, abort.signal);
		return outcomes.files;
	} finally {
		// A listener would keep the page in memory for as long as its upload is listed.
		for (const { options } of files) options.signal.removeEventListener('abort', onCancel);
	}
}

function settle(file: QueuedFile, outcome: FileOutcome | undefined): void {
	if (!outcome) file.reject(new Unreachable('the response was incomplete'));
	else if ('stored' in outcome) file.resolve(outcome.stored);
	// Writes in progress can count twice against a quota, so the file may still fit.
	else if (outcome.failed.type === 'quota-exceeded') file.resolve(null);
	else file.reject(problem(outcome.failed.status, JSON.stringify(outcome.failed), null));
}
