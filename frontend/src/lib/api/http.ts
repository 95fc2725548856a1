/**
 * One request to the node that served this page: token, deadline, problems.
 *
 * The rest of `lib/api` goes through here; nothing else in the app fetches.
 */
import { identity } from './identity';
import { outage } from './outage';
import { anySignal } from './signals';
import type { Problem } from './types';

/** The node answered that it did not work, and why. */
export class ApiError extends Error {
	constructor(
		readonly kind: string,
		readonly status: number,
		detail: string,
		readonly title = '',
		readonly retryAfter: number | null = null,
		readonly facts: Pick<Problem, 'reason' | 'quota' | 'cause'> = {}
	) {
		super(detail);
		this.name = 'ApiError';
	}
}

/** The node did not answer. */
export class Unreachable extends Error {
	constructor(message = 'the node does not answer', options?: ErrorOptions) {
		super(message, options);
		this.name = 'Unreachable';
	}
}

const READ_DEADLINE_MS = 15_000;
const WRITE_DEADLINE_MS = 120_000;

let token: string | null = null;
let onUnauthorized: () => void = () => {};
let findToken: () => Promise<boolean> = () => Promise.resolve(false);

/** Sets the token that every request carries, or none. */
export function setToken(value: string | null): void {
	token = value;
}

export function currentToken(): string | null {
	return token;
}

/** Called whenever the node asks for a token, or for another one. */
export function whenUnauthorized(callback: () => void): void {
	onUnauthorized = callback;
}

/** Called where the node asks for a token and none is set: whether one was found, so that it is asked again. */
export function whenWithout(callback: () => Promise<boolean>): void {
	findToken = callback;
}

export interface RequestOptions {
	method?: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';
	headers?: Record<string, string>;
	body?: BodyInit;
	signal?: AbortSignal | undefined;
	/** 0 for none. */
	deadlineMs?: number | undefined;
	/** `default` lets the browser's HTTP cache answer. */
	cache?: 'default' | 'no-store';
	/** Sends no token, and leaves the session alone if the response is 401. */
	anonymous?: boolean;
}

export function authHeaders(bearer = token): Record<string, string> {
	return { 'Kepler-Client': 'ui', ...(bearer ? { Authorization: `Bearer ${bearer}` } : {}) };
}

/**
 * Sends a request; the answer is a success.
 *
 * @throws {ApiError} the node said no. {@link Unreachable} it said nothing. AbortError: `signal`.
 */
export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
	const sent = token;
	const method = options.method ?? 'GET';
	const reading = method === 'GET' || method === 'HEAD';
	const deadlineMs = options.deadlineMs ?? (reading ? READ_DEADLINE_MS : WRITE_DEADLINE_MS);
	const deadline = new AbortController();
	const timer = deadlineMs > 0 ? setTimeout(() => deadline.abort(), deadlineMs) : null;
	const signal = options.signal ? anySignal([options.signal, deadline.signal]) : deadline.signal;
	let response: Response;
	try {
		if (outage.isOn) await outage.wait(signal);
		if (identity.isInDoubt && !(await identity.confirm(signal))) throw new Unreachable();
		response = await fetch(path, {
			method,
			headers: { ...authHeaders(options.anonymous ? null : sent), ...options.headers },
			body: options.body ?? null,
			signal,
			cache: options.cache ?? 'no-store',
			credentials: 'omit',
			redirect: 'error'
		});
	} catch (error) {
		if (options.signal?.aborted) throw options.signal.reason ?? error;
		identity.doubt();
		throw new Unreachable(deadline.signal.aborted ? 'the node did not answer in time' : undefined);
	} finally {
		// The deadline is for the head of the answer; a body may take as long as it flows.
		if (timer !== null) clearTimeout(timer);
	}
	outage.heard();
	identity.heard();
	if (response.ok) return response;
	if (response.status === 401 && sent === null && !options.anonymous && (await findToken())) return request(path, options);
	const body = await response.text().catch(() => '');
	// A refusal of a token that has been replaced meanwhile says nothing about the new one.
	const read = options.anonymous || sent !== token ? readProblem : problem;
	throw read(response.status, body, response.headers.get('Retry-After'));
}

/** Turns an answer that is no success into an error. */
export function problem(status: number, body: string, retryAfter: string | null): ApiError {
	if (status === 401) onUnauthorized();
	return readProblem(status, body, retryAfter);
}

function readProblem(status: number, body: string, retryAfter: string | null): ApiError {
	const seconds = retryAfter === null ? null : Number(retryAfter);
	const after = seconds !== null && Number.isFinite(seconds) ? seconds : null;
	try {
		const { type, detail, title, reason, quota, cause }: Partial<Problem> = JSON.parse(body);
		if (typeof type === 'string' && typeof detail === 'string') return new ApiError(type, status, detail, title, after, { reason, quota, cause });
	} catch {
		// A proxy's error page is not JSON.
	}
	return new ApiError('unknown-problem', status, `the node answered with status ${status}`, '', after);
}

/** Sends a request and reads its JSON. */
export async function json<T>(path: string, options?: RequestOptions): Promise<T> {
	const response = await request(path, options);
	try {
		return await response.json();
	} catch {
		throw new Unreachable('the response was interrupted');
	}
}
