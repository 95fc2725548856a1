/**
 * Loads the thumbnails of the tiles in sight, a few at a time. The browser's HTTP cache keeps them.
 *
 * A tile that scrolls out of sight leaves the queue, so the queue never holds much more than one screen.
 */
import { api, ApiError, type FileEntry, type Picture } from '$lib/api';
import { typeOfStored } from '$lib/format/kind';

/** A file that may be a picture. */
export type Candidate = Picture & Pick<FileEntry, 'size' | 'content_type'>;

/** A browser has six connections to a host. Events and listings need the others. */
const AT_ONCE = 4;
/** The node's limit for pictures and PDFs. */
const MAX_SOURCE_BYTES = 128 << 20;
const MAX_ATTEMPTS = 4;
const MAX_REFUSED = 20_000;

/** The CIDs for which the node has no thumbnail. */
const refused = new Set<string>();
const waiting = new Set<() => void>();
let running = 0;

/** Whether it is worth asking the node for a thumbnail. */
export function mayHaveThumbnail({ name, cid, size, content_type }: Candidate): boolean {
	if (refused.has(cid)) return false;
	const type = typeOfStored(name, content_type);
	return type.startsWith('video/') || (size <= MAX_SOURCE_BYTES && /^(image\/(jpe?g|png|gif|webp|avif|hei[cf])|application\/pdf)$/.test(type));
}

/** An object URL of the large thumbnail, valid until `signal` aborts; null if it cannot be loaded. */
export async function largeThumbnailUrl(picture: Picture, signal: AbortSignal): Promise<string | null> {
	const blob = await api.browse.thumbnail(picture, 'large', signal).catch(() => null);
	if (!blob || signal.aborted) return null;
	const url = URL.createObjectURL(blob);
	// An image may still be reading the blob.
	signal.addEventListener('abort', () => setTimeout(() => URL.revokeObjectURL(url), 1_000));
	return url;
}

/** The small thumbnail of a picture; null if there is none, it cannot be loaded now, or `signal` has aborted. */
export async function loadThumbnail(picture: Picture, signal: AbortSignal): Promise<Blob | null> {
	for (let attempt = 1; attempt <= MAX_ATTEMPTS && (await takeTurn(signal)); attempt += 1) {
		try {
			// A request that has started is not aborted: that would close its connection, and its result is worth caching.
			return await api.browse.thumbnail(picture, 'small');
		} catch (error) {
			if (error instanceof ApiError && error.status === 422) remember(picture.cid);
			if (error instanceof ApiError && error.status !== 429 && error.status < 500) return null;
		} finally {
			endTurn();
		}
		await new Promise((resolve) => setTimeout(resolve, attempt * 1_000));
	}
	return null;
}

/** Waits for a free connection; false if `signal` aborts first. */
function takeTurn(signal: AbortSignal): Promise<boolean> {
	if (signal.aborted) return Promise.resolve(false);
	return new Promise((resolve) => {
		const start = (): void => {
			waiting.delete(start);
			running += 1;
			resolve(true);
		};
		if (running < AT_ONCE) return start();
		waiting.add(start);
		signal.addEventListener('abort', () => waiting.delete(start) && resolve(false), { once: true });
	});
}

function endTurn(): void {
	running -= 1;
	waiting.values().next().value?.();
}

function remember(cid: string): void {
	if (refused.size === MAX_REFUSED) refused.clear();
	refused.add(cid);
}
