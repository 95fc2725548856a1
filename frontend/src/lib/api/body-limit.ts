/** How large a request's body may be, behind a proxy that limits the time of a request. `kepler` has the same rule. */
import { ApiError, Unreachable } from './http';

/** The lowest limit: one chunk of the default size. */
const MIN_BYTES = 4 << 20;
/** The limit is this fraction of what was sent in time. Some of that was still in buffers, and a link's speed varies. */
const MARGIN = 4;
/** A phone may have a better link after this time. */
const KEPT_MS = 3_600_000;
/** A connection that breaks sooner than this has met no time limit. */
const SHORTEST_TIME_LIMIT_MS = 25_000;

/** Whether a request that made progress for `movingMs` was ended by a proxy's time limit. */
function isTimeout(error: unknown, movingMs: number): boolean {
	const status = error instanceof ApiError && error.kind === 'unknown-problem' ? error.status : 0;
	// A proxy that closes the connection resets it, and its status is lost.
	if (error instanceof Unreachable || status === 502) return movingMs >= SHORTEST_TIME_LIMIT_MS;
	return [408, 499, 504, 524].includes(status);
}

/** The request was too long for a proxy, and a shorter one may pass. */
export class BodyTooSlow extends Error {}

/** What the uploads of this page have learned from timeouts. */
class BodyLimit {
	#bytes = Infinity;
	#learnedAt = 0;

	/** The most bytes that one request should carry. */
	get bytes(): number {
		return Date.now() - this.#learnedAt < KEPT_MS ? this.#bytes : Infinity;
	}

	/**
	 * Runs `send` for a body of `size`, and lowers the limit if it times out.
	 *
	 * @throws {BodyTooSlow} after a timeout, if `canShrink` then returns true. Otherwise what `send` throws.
	 */
	async watch<T>(size: number, send: (onProgress: (sent: number) => void) => Promise<T>, onProgress: (sent: number) => void, canShrink: () => boolean): Promise<T> {
		let sentBytes = 0;
		let firstAt = 0;
		let lastAt = 0;
		try {
			return await send((sent) => {
				sentBytes = sent;
				lastAt = Date.now();
				firstAt ||= lastAt;
				onProgress(sent);
			});
		} catch (error) {
			// The timeout of a small body says nothing about the link.
			if (size <= MIN_BYTES || !isTimeout(error, lastAt - firstAt)) throw error;
			this.#bytes = Math.min(this.bytes, Math.max(MIN_BYTES, sentBytes / MARGIN));
			this.#learnedAt = Date.now();
			throw canShrink() ? new BodyTooSlow() : error;
		}
	}
}

export const bodyLimit = new BodyLimit();
