/**
 * A large file, sent in parts, several at a time.
 *
 * A part that was taken is never sent again: not when a node dies, and not when the page was closed and the same file is chosen
 * anew. Each part is asked for again while that may help. After a proxy's timeout, the upload goes on from its first missing
 * part in smaller ones, one at a time.
 */
import { cidOf } from '$lib/content/cid';
import { bodyLimit, BodyTooSlow } from './body-limit';
import { authHeaders, ApiError, json, request, Unreachable } from './http';
import type { Receipt, StagedUpload, StagedUploads, UploadPart } from './types';
import { sendBody, upload, type UploadOptions } from './upload';

/** Files from this size on are sent in parts. */
const LARGE_BYTES = 64 << 20;
const PART_BYTES = 16 << 20;
const MOST_PARTS = 10_000;
/** A browser has six connections to a host. */
const AT_ONCE = 2;
/** For so long a part is offered again before it is given up. */
const GIVE_UP_MS = 600_000;
const PAUSE_MS = 1_000;

/** Bytes of the part at `index`, with `rest` bytes left: whole chunks, within a proxy's limit unless the parts would not suffice. */
function partBytes(index: number, rest: number, unit: number): number {
	const wanted = bodyLimit.bytes < PART_BYTES ? Math.max(1, Math.floor(bodyLimit.bytes / unit)) * unit : PART_BYTES;
	return Math.min(rest, Math.ceil(Math.max(wanted, rest / (MOST_PARTS - index)) / unit) * unit);
}

/** Stores a file in one request, or in parts if it is large or too slow for a proxy. */
export async function uploadFile(options: UploadOptions): Promise<Receipt> {
	const needsParts = () => options.body.size >= LARGE_BYTES || options.body.size > bodyLimit.bytes;
	if (needsParts()) return uploadInParts(options);
	try {
		return await bodyLimit.watch(options.body.size, (onProgress) => upload({ ...options, onProgress }), options.onProgress, needsParts);
	} catch (error) {
		// If the request was stored after all, the same condition refuses the parts.
		if (error instanceof BodyTooSlow) return uploadInParts(options);
		throw error;
	}
}

/** Runs `attempt` until it succeeds or nothing is to be hoped for. */
async function persist<T>(signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
	const end = Date.now() + GIVE_UP_MS;
	for (;;) {
		try {
			return await attempt();
		} catch (error) {
			const mayPass = error instanceof Unreachable || (error instanceof ApiError && [429, 502, 503, 504].includes(error.status));
			if (!mayPass || signal.aborted || Date.now() > end) throw error;
			await new Promise((done) => setTimeout(done, PAUSE_MS));
		}
	}
}

/** An upload of this file that broke off, or a new one. */
async function begin({ name, body: file, contentType, attributes, signal }: UploadOptions): Promise<StagedUpload> {
	const { uploads } = await json<StagedUploads>('/v1/uploads', { signal });
	const known = uploads.find((one) => one.name === name && one.content_type === contentType && JSON.stringify(one.attributes ?? {}) === JSON.stringify(attributes));
	if (known) return json<StagedUpload>(`/v1/uploads/${known.id}`, { signal });
	const body = JSON.stringify({ name, content_type: contentType, attributes, size: file.size });
	return json<StagedUpload>('/v1/uploads', { method: 'POST', body, signal });
}

const isLackOfRoom = (error: unknown): boolean => error instanceof ApiError && error.status === 507;

/** Stores a file as `upload` does. If the store has no room for it, its parts are deleted. */
export async function uploadInParts(options: UploadOptions): Promise<Receipt> {
	const staged = await persist(options.signal, () => begin(options));
	try {
		return await sendAndComplete(staged, options);
	} catch (error) {
		// If the abort fails too, the parts expire after a week.
		if (isLackOfRoom(error)) await request(`/v1/uploads/${staged.id}`, { method: 'DELETE' }).catch(() => {});
		throw error;
	}
}

/** Sends the parts that follow those of the lengths in `done`, and adds theirs. After a failure, `done` ends at the first gap. */
async function sendRest(staged: StagedUpload, { body, onProgress, signal }: UploadOptions, done: number[]): Promise<void> {
	const unit = staged.part_bytes;
	const there = new Map(staged.parts?.map((part) => [part.number, part]));
	const sent = [...done];
	const total = () => sent.reduce((sum, one) => sum + one, 0);
	const progress = (index: number, bytes: number) => {
		sent[index] = bytes;
		// All of it is sent only once it is complete.
		onProgress(Math.min(total(), body.size - 1));
	};
	const finished = new Map<number, number>();
	let start = total();
	let failure: { error: unknown } | undefined;
	const sendNext = async () => {
		const index = sent.push(0) - 1;
		const rest = body.size - start;
		const known = there.get(index + 1);
		// An earlier attempt may have had other lengths.
		const isUsable = known && (known.size === rest || (known.size > 0 && known.size < rest && known.size % unit === 0 && index + 1 < MOST_PARTS));
		const part = body.slice(start, start + (isUsable ? known.size : partBytes(index, rest, unit)));
		start += part.size;
		const isThere = isUsable && known.cid === (await cidOf(part, unit, { signal }));
		if (!isThere) {
			const send = (onSent: (bytes: number) => void) => sendBody<UploadPart>('PUT', `/v1/uploads/${staged.id}/${index + 1}`, {}, part, onSent, signal);
			const canShrink = () => partBytes(index, rest, unit) < part.size;
			await persist(signal, () => bodyLimit.watch(part.size, send, (bytes) => progress(index, bytes), canShrink));
		}
		finished.set(index, part.size);
		progress(index, part.size);
	};
	const work = async (_: unknown, worker: number) => {
		while (start < body.size && !failure && !signal.aborted && (worker === 0 || bodyLimit.bytes === Infinity)) {
			await sendNext().catch((error: unknown) => {
				failure ??= { error };
				// After a timeout the other part must end first, or it could arrive after its replacement.
				if (!(error instanceof BodyTooSlow)) throw error;
			});
		}
	};
	await Promise.all(Array.from({ length: AT_ONCE }, work));
	for (let length; (length = finished.get(done.length)); ) done.push(length);
	if (failure) throw failure.error;
}

async function sendAndComplete(staged: StagedUpload, options: UploadOptions): Promise<Receipt> {
	const { body, over, durability, onProgress, signal } = options;
	const done: number[] = [];
	for (let resumed = staged; ; resumed = { ...staged, parts: [] }) {
		try {
			await sendRest(resumed, options, done);
			break;
		} catch (error) {
			if (!(error instanceof BodyTooSlow)) throw error;
		}
	}
	signal.throwIfAborted();
	const condition: Record<string, string> = over ? { 'If-Match': `"${over}"` } : over === null ? { 'If-None-Match': '*' } : {};
	onProgress(body.size);
	// The request is not aborted, because the node would store the file all the same.
	return persist(signal, () =>
		json<Receipt>(`/v1/uploads/${staged.id}/complete?durability=${durability}`, {
			method: 'POST',
			headers: { ...authHeaders(), ...condition },
			body: JSON.stringify({ parts: done.length })
		})
	);
}
