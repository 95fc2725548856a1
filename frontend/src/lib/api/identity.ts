/**
 * Recognizes this page's cluster. Over plain HTTP, another machine may have a member's address after a new router, or in
 * another network. The page sends half of the cluster's id, and expects all of it back.
 */
import { anySignal, timeoutSignal } from './signals';

/** After this long without an answer, the device may have slept and woken in another network. */
const TRUSTED_MS = 30_000;
const MEMBER_TIMEOUT_MS = 3_000;
const OWN_TIMEOUT_MS = 15_000;
/** A system may ask DNS for a local name first, and wait five seconds for it. */
const NAME_TIMEOUT_MS = 10_000;

class ClusterIdentity {
	#id: string | null = null;
	#trustedUntil = 0;

	/** Whether {@link confirm} must succeed before a key is sent. */
	get isInDoubt(): boolean {
		return this.#id !== null && Date.now() >= this.#trustedUntil;
	}

	/** Starts checking, if this page's address confirms the id now. A proxy may answer `/healthz` itself. */
	async learn(id: string): Promise<void> {
		if (id === this.#id || !(await confirms('', id, timeoutSignal(OWN_TIMEOUT_MS)))) return;
		this.#id = id;
		this.#trust();
	}

	/** A request was answered. */
	heard(): void {
		if (!this.isInDoubt) this.#trust();
	}

	/** A connection failed. */
	doubt(): void {
		this.#trustedUntil = 0;
	}

	/** Whether this page's address still leads to its cluster. */
	async confirm(signal: AbortSignal): Promise<boolean> {
		const isOurs = this.#id === null || (await confirms('', this.#id, anySignal([signal, timeoutSignal(OWN_TIMEOUT_MS)])));
		if (isOurs) this.#trust();
		return isOurs;
	}

	/** Whether a member answers at another origin. Without an id, as under https, any answer counts. */
	async isMemberAt(origin: string): Promise<boolean> {
		const signal = timeoutSignal(MEMBER_TIMEOUT_MS);
		if (this.#id !== null) return confirms(origin, this.#id, signal);
		const answer = await fetch(`${origin}/healthz`, { mode: 'no-cors', cache: 'no-store', credentials: 'omit', signal }).catch(() => null);
		return answer !== null;
	}

	#trust(): void {
		this.#trustedUntil = Date.now() + TRUSTED_MS;
	}
}

/** Whether the cluster with this id answers at a local name, which any device can claim. */
export const confirmsAtName = (origin: string, id: string): Promise<boolean> => confirms(origin, id, timeoutSignal(NAME_TIMEOUT_MS));

async function confirms(origin: string, id: string, signal: AbortSignal): Promise<boolean> {
	try {
		const response = await fetch(`${origin}/healthz?cluster=${id.slice(0, 16)}`, { cache: 'no-store', credentials: 'omit', redirect: 'error', signal });
		return (await response.text()) === id;
	} catch {
		return false;
	}
}

export const identity = new ClusterIdentity();
