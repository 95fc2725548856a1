/**
 * Files on their way in: a few at a time, each with its progress, its end, and its way to try again.
 *
 * There may be thousands. So what is said of all of them is added up a few times a second, and not with every change of one.
 */
import { api, ApiError, type Durability, type FileEntry, type Head, type Receipt } from '$lib/api';
import { PageSender, SMALL_BYTES } from '$lib/api/pages';
import { uploadFile } from '$lib/api/parts';
import type { UploadOptions } from '$lib/api/upload';
import { cidOf } from '$lib/content/cid';
import { dateAttributes } from '$lib/format/meta';
import { isVisual, kindOf, typeOf } from '$lib/format/kind';
import { Batch, type Answer } from './batch';
import { explain } from './explain';
import { settings } from './settings.svelte';
import { Slots } from './slots';

/** `taken`: another file has the name, and the user is asked. `kept`: that file stays. `present`: this very file was stored before. */
export type UploadState = 'waiting' | 'checking' | 'sending' | 'finishing' | 'taken' | 'kept' | 'present' | 'done' | 'failed' | 'cancelled';

/** A browser has six connections to a host; events, lists and previews need the others. */
const AT_ONCE = 3;
/** Fewer small files gain little by pages. */
const MIN_PAGED_FILES = 16;
const DEFAULT_CHUNK_BYTES = 4 << 20;
/** Of larger files it is asked first whether the name is free: a node may say so only when all is sent. */
const LOOK_BYTES = 1 << 20;
/** How often a file may be written by others while it is replaced. */
const MOST_CHANGES = 3;
/** The rate is an average over about this long. */
const RATE_MS = 3_000;
/** How often all are added up. */
const SHOW_MS = 250;

export class Upload {
	/** `wantedName`, or a numbered one beside it. */
	name = $state('');
	state = $state<UploadState>('waiting');
	sent = $state(0);
	/** Bytes a second, smoothed. */
	rate = $state(0);
	error = $state<string | null>(null);
	receipt = $state.raw<Receipt | null>(null);
	/** Its bytes were there already and were not sent again; the receipt says how durable they are. */
	skipped = $state(false);
	attempts = 0;
	/** What the name holds, and is to be replaced if a person says so. */
	there: Head | null = null;
	/** The user's choice for this file's collision. It overrides that of the batch. */
	answer: Answer | null = null;
	/** Shared by the small files of a large batch. */
	pages: PageSender | null = null;
	/** Its name in a folder that was renamed during its request. */
	movedName: string | null = null;
	/** When its last attempt ended, by `performance.now()`; null while one runs. */
	settledAt: number | null = 0;
	abort = new AbortController();
	#last = { at: 0, sent: 0 };

	constructor(
		readonly id: number,
		readonly file: File,
		public wantedName: string,
		readonly durability: Durability,
		readonly batch = new Batch()
	) {
		this.name = wantedName;
	}

	get ended(): boolean {
		return this.state === 'done' || this.state === 'failed' || this.state === 'cancelled' || this.state === 'kept' || this.state === 'present';
	}

	get isPhotoOrVideo(): boolean {
		return isVisual(kindOf(this.file.name, this.file.type));
	}

	/** Whether another file of the batch has the same name. Such files are numbered, and never replace each other. */
	get hasNamesake(): boolean {
		return this.batch.repeats(this.wantedName);
	}

	progress(sent: number, now = performance.now()): void {
		this.sent = Math.min(sent, this.file.size);
		const passed = now - this.#last.at;
		if (this.#last.at === 0 || passed < 0) {
			this.#last = { at: now, sent };
		} else if (passed > 200) {
			const current = ((sent - this.#last.sent) / passed) * 1000;
			const weight = 1 - Math.exp(-passed / RATE_MS);
			this.rate = this.rate === 0 ? current : this.rate + (current - this.rate) * weight;
			this.#last = { at: now, sent };
		}
		if (sent >= this.file.size) this.state = 'finishing';
	}

	/** Forgets what a former attempt measured. */
	reset(): void {
		this.sent = 0;
		this.rate = 0;
		this.error = null;
		this.#last = { at: 0, sent: 0 };
		this.abort = new AbortController();
	}
}

/** What there is to say of all uploads. */
const NOTHING = { count: 0, unfinished: 0, failed: 0, done: 0, present: 0, total: 0, sent: 0 };

class Uploads {
	items = $state.raw<Upload[]>([]);
	/** Those on their way first, then those that need somebody, those that wait, and those that ended, the last first. */
	ordered = $state.raw<Upload[]>([]);
	/** Those whose name is taken and of which nobody has said yet what to do. */
	taken = $state.raw<Upload[]>([]);
	sums = $state.raw(NOTHING);
	/** Bytes a second, smoothed. */
	rate = $state(0);
	/** Files a second, smoothed. */
	pace = $state(0);

	#next = 1;
	#running = 0;
	/** An attempt needs a slot for requests of its own, but none while it waits for a page. Its signal identifies it. */
	#slots = new Slots<AbortSignal>(AT_ONCE);
	#queue: Upload[] = [];
	/** Where in the queue those begin that still wait. */
	#first = 0;
	#timer: ReturnType<typeof setTimeout> | null = null;
	#measured = { at: 0, sent: 0, done: 0 };
	#listeners = new Set<(receipt: Receipt) => void>();

	get unfinished(): number {
		return this.sums.unfinished;
	}

	/** Queues files, each under its name. */
	add(files: { file: File; name: string }[]): void {
		const batch = new Batch(files.map(({ name }) => name));
		const added = files.map(({ file, name }) => new Upload(this.#next++, file, name, settings.durability, batch));
		const small = added.filter(({ file }) => file.size <= SMALL_BYTES);
		if (small.length >= MIN_PAGED_FILES) {
			const pages = new PageSender(settings.durability);
			for (const item of small) item.pages = pages;
		}
		this.items = [...this.items, ...added];
		this.#send(added);
	}

	#send(items: Upload[]): void {
		for (const item of items) {
			item.state = 'waiting';
			this.#queue.push(item);
		}
		this.#pump();
		this.#show();
	}

	/** Adds up soon what changed; whatever else changes until then comes with it. */
	#soon(): void {
		this.#timer ??= setTimeout(() => this.#show(), SHOW_MS);
	}

	#show(): void {
		if (this.#timer) clearTimeout(this.#timer);
		this.#timer = null;
		const sums = { ...NOTHING, count: this.items.length };
		const [active, stuck, waiting, ended]: [Upload[], Upload[], Upload[], Upload[]] = [[], [], [], []];
		for (const item of this.items) {
			const { state } = item;
			if (!item.ended) sums.unfinished += 1;
			if (state === 'failed') sums.failed += 1;
			else if (state === 'done') sums.done += 1;
			else if (state === 'present') sums.present += 1;
			if (!item.ended || state === 'done') {
				sums.total += item.file.size;
				sums.sent += state === 'done' ? item.file.size : item.sent;
			}
			(state === 'waiting' ? waiting : state === 'failed' || state === 'taken' ? stuck : item.ended ? ended : active).push(item);
		}
		this.sums = sums;
		this.taken = stuck.filter((item) => item.state === 'taken');
		this.ordered = [...active, ...stuck, ...waiting, ...ended.reverse()];
		this.#measure(sums.sent, sums.done);
		if (active.length > 0) this.#soon();
	}

	#measure(sent: number, done: number, now = performance.now()): void {
		const passed = now - this.#measured.at;
		if (this.#running === 0 || sent < this.#measured.sent || passed > 10 * RATE_MS) [this.rate, this.pace] = [0, 0];
		else if (passed < SHOW_MS / 2) return;
		else {
			const weight = 1 - Math.exp(-passed / RATE_MS);
			const smooth = (old: number, change: number) => (old === 0 ? (change / passed) * 1000 : old + ((change / passed) * 1000 - old) * weight);
			this.rate = smooth(this.rate, sent - this.#measured.sent);
			this.pace = smooth(this.pace, done - this.#measured.done);
		}
		this.#measured = { at: now, sent, done };
	}

	/** Resolves the collisions in `taken`. `includesLater` covers the rest of their batches too, by default only if nothing is overwritten. */
	answer(answer: Answer, includesLater = answer !== 'replace'): void {
		for (const item of this.taken) {
			item.answer = answer;
			if (includesLater) item.batch.answer = answer;
		}
		// `taken` lags behind by up to SHOW_MS.
		const items = this.items.filter((item) => item.state === 'taken' && (item.answer ?? item.batch.answer) === answer);
		if (answer !== 'keep') this.#send(items);
		else for (const item of items) item.state = 'kept';
		this.#show();
	}

	cancel(item: Upload): void {
		if (item.ended) return;
		item.state = 'cancelled';
		item.abort.abort();
		this.#soon();
	}

	cancelAll(): void {
		for (const item of this.items) this.cancel(item);
	}

	/** Tries again; first it looks whether the bytes are there after all. */
	retry(item: Upload): void {
		if (item.state === 'failed' || item.state === 'cancelled') this.#again([item]);
	}

	retryFailed(): void {
		this.#again(this.items.filter((item) => item.state === 'failed'));
	}

	#again(items: Upload[]): void {
		for (const item of items) {
			item.reset();
			// Its page may have caused the failure.
			item.pages = null;
		}
		this.#send(items);
	}

	/** Sends the uploads into a folder that was renamed after the time `since`, by `performance.now()`. */
	follow(rename: (name: string) => string, since: number): void {
		for (const batch of new Set(this.items.map((item) => item.batch))) batch.follow(rename);
		for (const item of this.items) {
			const name = item.movedName ?? item.name;
			const isOlder = item.state === 'done' && item.settledAt !== null && item.settledAt < since;
			if (isOlder || rename(name) === name) continue;
			item.movedName = rename(name);
			item.wantedName = rename(item.wantedName);
			if (item.settledAt !== null) this.#takeMovedName(item);
		}
	}

	#takeMovedName(item: Upload): void {
		const { name, movedName } = item;
		if (movedName === null) return;
		[item.name, item.movedName] = [movedName, null];
		if (item.state === 'failed') this.retry(item);
		// This fails if the rename has taken the file along.
		else if (item.state === 'done') api.move(name, movedName, item.durability, null).catch(() => {});
	}

	clear(): void {
		this.items = this.items.filter((u) => !u.ended);
		this.#show();
	}

	/** Calls back with every file that is stored, until the returned function is called. */
	whenStored(callback: (receipt: Receipt) => void): () => void {
		this.#listeners.add(callback);
		return () => this.#listeners.delete(callback);
	}

	#pump(): void {
		while (this.#slots.hasRoom) {
			const item = this.#queue[this.#first];
			if (!item) {
				[this.#queue, this.#first] = [[], 0];
				return;
			}
			if (item.state === 'waiting' && item.pages?.isFull) return;
			this.#first += 1;
			// Cancelled meanwhile.
			if (item.state !== 'waiting') continue;
			this.#running += 1;
			item.state = 'checking';
			item.settledAt = null;
			void this.#run(item).finally(() => {
				item.settledAt = performance.now();
				this.#takeMovedName(item);
				this.#running -= 1;
				this.#pump();
				this.#soon();
			});
		}
	}

	/** Writes a file in a page, alone or in parts. */
	async #store({ file, pages }: Upload, options: UploadOptions): Promise<Receipt> {
		// Read first, because an unreadable file would fail its whole page.
		const content = pages?.isOpen ? await file.arrayBuffer().catch(() => null) : null;
		if (pages && content) {
			const outcome = pages.send(options, content);
			this.#slots.release(options.signal);
			this.#pump();
			const receipt = await outcome;
			if (receipt) return receipt;
			await this.#slots.acquire(options.signal);
		}
		return uploadFile(options);
	}

	/** Sends a file, or returns why it was not sent. `unconfirmed` is a version with its content but no receipt, which it replaces. */
	async #write(item: Upload, unconfirmed: Head | null, signal: AbortSignal): Promise<Receipt | 'present' | 'kept' | 'taken'> {
		const { batch } = item;
		if (unconfirmed) item.there = unconfirmed;
		if (!item.there && (item.file.size > LOOK_BYTES || item.isPhotoOrVideo || item.hasNamesake)) item.there = await look(item, signal);
		const send = (over: string | null | undefined) =>
			this.#store(item, {
				name: item.name,
				body: item.file,
				contentType: typeOf(item.file.name, item.file.type),
				attributes: dateAttributes(item.file.lastModified),
				durability: item.durability,
				over,
				onProgress: (sent) => signal.aborted || item.progress(sent),
				signal
			});
		for (let changed = 0; ; changed += 1) {
			if (!unconfirmed && (await wasUploaded(item, signal))) return 'present';
			const isOwnVersion = unconfirmed !== null && item.there?.etag === unconfirmed.etag;
			const answer = isOwnVersion ? 'replace' : (item.answer ?? batch.answer);
			const keepsBoth = (item.hasNamesake && !isOwnVersion) || answer === 'both';
			while (keepsBoth && (item.there || !batch.claim(item.name, item.id))) {
				item.name = batch.nextName(item.wantedName);
				item.there = await look(item, signal);
			}
			if (item.there && answer !== 'replace') return answer === 'keep' ? 'kept' : 'taken';
			signal.throwIfAborted();
			item.state = 'sending';
			try {
				return await send(item.there ? api.versionOf(item.there) : null);
			} catch (error) {
				if (!(error instanceof ApiError)) throw error;
				const isFastWithoutQuorum = item.durability === 'fast' && error.kind === 'no-quorum';
				if (!(isFastWithoutQuorum || error.status === 412) || changed === MOST_CHANGES) throw error;
				const expected = item.there?.etag;
				item.sent = 0;
				await this.#slots.acquire(signal);
				item.there = await look(item, signal);
				// A conditional write needs a quorum, so check the condition against this node's own view.
				// A version that the node does not know survives as a conflict.
				if (isFastWithoutQuorum && item.there?.etag === expected) return send(undefined);
			}
		}
	}

	async #run(item: Upload): Promise<void> {
		const signal = item.abort.signal;
		await this.#slots.acquire(signal);
		try {
			item.attempts += 1;
			const there = item.attempts > 1 ? await isThere(item, signal) : null;
			if (there) {
				// That the name shows these bytes says nothing of their copies: the receipt has to be earned.
				item.state = 'finishing';
				item.receipt = await confirm(item, there, signal);
				item.skipped = item.receipt !== null;
			}
			const result = item.receipt ?? (await this.#write(item, there, signal));
			if (typeof result === 'string') {
				item.state = result;
				return;
			}
			item.receipt = result;
			item.sent = item.file.size;
			item.state = 'done';
			for (const listener of this.#listeners) listener(result);
		} catch (error) {
			if (signal.aborted) {
				const wasRetried = signal !== item.abort.signal;
				if (!wasRetried) item.state = 'cancelled';
				return;
			}
			item.error = explain(error);
			item.state = 'failed';
		} finally {
			this.#slots.release(signal);
		}
	}
}

/** What is there under the name of an upload. */
const look = (item: Upload, signal: AbortSignal): Promise<Head | null> =>
	api.head(item.name, signal).catch((error: unknown) => {
		// Without a quorum, a node responds with 503 for a name that it does not know.
		if (item.durability === 'fast' && error instanceof ApiError && error.status === 503) return null;
		throw error;
	});

/** What the name holds, if just these bytes: an answer may have been lost after the write was done. */
async function isThere(item: Upload, signal: AbortSignal): Promise<Head | null> {
	const head = await api.head(item.name, signal).catch(nullIfRefused);
	return head && (await hasContent({ ...head, name: item.name }, item.file, signal)) ? head : null;
}

/** Whether an earlier upload has stored this file under its name or, for a photo, under a numbered one. */
async function wasUploaded(item: Upload, signal: AbortSignal): Promise<boolean> {
	if (item.there && (await hasContent({ ...item.there, name: item.name }, item.file, signal))) return true;
	const mayBeNumbered = item.hasNamesake || (item.there !== null && item.isPhotoOrVideo);
	if (!mayBeNumbered) return false;
	for (const stored of await item.batch.numberedFiles(item.wantedName, signal)) {
		if (await hasContent(stored, item.file, signal)) return true;
	}
	return false;
}

/** Compares a stored file with a local one by their CIDs. */
async function hasContent(stored: Pick<FileEntry, 'name' | 'size' | 'cid'>, file: File, signal: AbortSignal): Promise<boolean> {
	if (stored.size !== file.size) return false;
	if ((await cidOf(file, DEFAULT_CHUNK_BYTES, { signal })) === stored.cid) return true;
	if (stored.size <= DEFAULT_CHUNK_BYTES && stored.cid.startsWith('bafkrei')) return false;
	// The node may use another chunk size, which the file's first chunk shows.
	const size = (await api.stat(stored.name, signal).catch(nullIfRefused))?.chunks[0]?.size;
	return !!size && size !== DEFAULT_CHUNK_BYTES && (await cidOf(file, size, { signal })) === stored.cid;
}

function nullIfRefused(error: unknown): null {
	if (error instanceof ApiError) return null;
	throw error;
}

/**
 * Writes what is there once more, from its chunks, with the durability that was asked for: no byte is sent.
 * Null where that is not to be had from what is there, and the bytes have to come after all.
 */
async function confirm(item: Upload, there: Head, signal: AbortSignal): Promise<Receipt | null> {
	try {
		const source = { cid: there.cid, content_type: typeOf(item.file.name, item.file.type), attributes: dateAttributes(item.file.lastModified) };
		return await api.copy(source, item.name, item.durability, api.versionOf(there), signal);
	} catch (error) {
		// Replaced since, or collected. And a node alone cannot say that it was not replaced, but takes `fast` uploads.
		const goesOn = [404, 412, ...(item.durability === 'fast' ? [503] : [])];
		if (error instanceof ApiError && goesOn.includes(error.status)) return null;
		throw error;
	}
}

export const uploads = new Uploads();
