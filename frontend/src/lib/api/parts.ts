/**
 * A large file, sent in parts, several at a time.
 *
 * A part that was taken is never sent again: not when a node dies, and not when the page was closed and the same file is chosen
 * anew. Each part is asked for again while that may help.
 */
import { cidOf } from '$lib/content/cid';
import { authHeaders, ApiError, json, request, Unreachable } from './http';
import type { Receipt, StagedUpload, StagedUploads, UploadPart } from './types';
import { sendBody, type UploadOptions } from './upload';

/** Files from this size on are sent in parts. */
export const LARGE_BYTES = 64 << 20;
const PART_BYTES = 16 << 20;
const MOST_PARTS = 10_000;
/** A browser has six connections to a host. */
const AT_ONCE = 2;
/** For so long a part is offered again before it is given up. */
const GIVE_UP_MS = 600_000;
const PAUSE_MS = 1_000;

/** Bytes of a part: whole chunks, so that the file's CID is that of one put, and so many that the parts suffice. */
export function partBytes(size: number, unit: number): number {
	return Math.ceil(Math.max(PART_BYTES, size / MOST_PARTS) / unit) * unit;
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

async function sendAndComplete(staged: StagedUpload, options: UploadOptions): Promise<Receipt> {
	const { body, over, durability, onProgress, signal } = options;
	const length = partBytes(body.size, staged.part_bytes);
	const count = Math.ceil(body.size / length);
	const there = new Map(staged.parts?.map((part) => [part.number, part]));
	const sent = new Array<number>(count).fill(0);
	const progress = (index: number, bytes: number) => {
		sent[index] = bytes;
		// All of it is sent only once it is complete.
		onProgress(Math.min(sent.reduce((sum, one) => sum + one, 0), body.size - 1));
	};
	let next = 0;
	const work = async () => {
		while (next < count && !signal.aborted) {
			const index = next++;
			const part = body.slice(index * length, (index + 1) * length);
			const known = there.get(index + 1);
			const isThere = known?.size === part.size && known.cid === (await cidOf(part, staged.part_bytes, { signal }));
			if (!isThere) {
				const path = `/v1/uploads/${staged.id}/${index + 1}`;
				await persist(signal, () => sendBody<UploadPart>('PUT', path, {}, part, (bytes) => progress(index, bytes), signal));
			}
			progress(index, part.size);
		}
	};
	try {
		await Promise.all(Array.from({ length: AT_ONCE }, work));
	} finally {
		// No part starts after a failure.
		next = count;
	}
	signal.throwIfAborted();
	const condition: Record<string, string> = over ? { 'If-Match': `"${over}"` } : over === null ? { 'If-None-Match': '*' } : {};
	onProgress(body.size);
	return persist(signal, () =>
		json<Receipt>(`/v1/uploads/${staged.id}/complete?durability=${durability}`, {
			method: 'POST',
			headers: { ...authHeaders(), ...condition },
			body: JSON.stringify({ parts: count }),
			signal
		})
	);
}
