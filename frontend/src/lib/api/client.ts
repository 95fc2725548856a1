/** Every call of the HTTP API that this app makes, by name. */
import { encodeName } from '$lib/format/names';
import { ApiError, currentToken, json, request, Unreachable } from './http';
import type { Accepted, Cluster, Link, Listing, Located, NodeStatus, Receipt, Recent, Ring, Stat, SummaryReport, Durability } from './types';

export { encodeName };

export const query = (parameters: Record<string, string | number | boolean | null | undefined>): string => {
	const set = Object.entries(parameters).filter(([, v]) => v !== null && v !== undefined && v !== false);
	const pairs = set.map(([k, v]) => `${k}=${encodeURIComponent(v === true ? '1' : String(v))}`);
	return pairs.length ? `?${pairs.join('&')}` : '';
};

/** The path of a file's bytes. */
export function filePath(name: string, options: { version?: string; download?: boolean } = {}): string {
	return `/v1/files/${encodeName(name)}${query(options)}`;
}

export const cluster = (signal?: AbortSignal): Promise<Cluster> => json('/v1/cluster', { signal });
export const ring = (signal?: AbortSignal): Promise<Ring> => json('/v1/ring', { signal });
export const status = (signal?: AbortSignal): Promise<NodeStatus> => json('/v1/status', { signal });

export const summary = (signal?: AbortSignal): Promise<SummaryReport> => json('/v1/summary', { signal });

export const list = (
	parameters: { prefix?: string; delimiter?: string; after?: string | null; limit?: number },
	signal?: AbortSignal
): Promise<Listing> => json(`/v1/files${query(parameters)}`, { signal });

/** The present position of the change feed. Taken before a preview, it keeps the confirmed operation from what changes later. */
export const cursor = async (signal?: AbortSignal): Promise<string> => (await json<{ cursor: string }>('/v1/changes', { signal })).cursor;

export const stat = (name: string, signal?: AbortSignal): Promise<Stat> =>
	json(`/v1/stat/${encodeName(name)}`, { signal });

/** What all members measured and saw happen in the last `secs` seconds. */
export const recent = (secs: number, signal?: AbortSignal): Promise<Recent> => json(`/v1/recent${query({ all: true, secs })}`, { signal });

export const locate = (name: string, ifDown?: string, signal?: AbortSignal): Promise<Located> =>
	json(`/v1/locate/${encodeName(name)}${query({ if_down: ifDown })}`, { signal });

export interface Head {
	size: number;
	etag: string;
	cid: string;
	contentType: string;
	modified: string | null;
	conflicts: number;
	attributes: Record<string, string>;
}

/** Attributes as a header has them, `mode=644&mtime=…`, and as the API's JSON has them: there only what is no text is left encoded. */
export function readAttributes(header: string | null): Record<string, string> {
	const pairs = (header ?? '').split('&').filter((pair) => pair !== '');
	return Object.fromEntries(
		pairs.map((pair) => {
			const at = pair.indexOf('=');
			const value = pair.slice(at + 1).replace(/(%[0-9a-f]{2})+/gi, (bytes) => {
				try {
					return decodeURIComponent(bytes).replaceAll('%', '%25');
				} catch {
					return bytes;
				}
			});
			return [pair.slice(0, at), value];
		})
	);
}

/** The version that a read would return. */
export const versionOf = ({ etag }: Pick<Head, 'etag'>): string => etag.replace(/^(W\/)?"|"$/g, '');

/** What the headers of a response to GET or HEAD say about the file. */
export const headOf = (headers: Headers): Head => ({
	size: Number(headers.get('Content-Length') ?? 0),
	etag: headers.get('ETag') ?? '',
	cid: headers.get('Kepler-Cid') ?? '',
	contentType: headers.get('Content-Type') ?? '',
	modified: headers.get('Last-Modified'),
	conflicts: Number(headers.get('Kepler-Conflicts') ?? 0),
	attributes: readAttributes(headers.get('Kepler-Attributes'))
});

/** What a read would return, without its bytes; null where there is no such file. */
export async function head(name: string, signal?: AbortSignal): Promise<Head | null> {
	try {
		return headOf((await request(filePath(name), { method: 'HEAD', signal })).headers);
	} catch (error) {
		if (error instanceof ApiError && error.status === 404) return null;
		throw error;
	}
}

/** The first `limit` bytes of a file and whether there are more. */
export async function readStart(
	name: string,
	limit: number,
	version?: string,
	signal?: AbortSignal
): Promise<{ bytes: Uint8Array; whole: boolean }> {
	let response: Response;
	try {
		response = await request(filePath(name, { version }), {
			headers: { Range: `bytes=0-${limit - 1}` },
			signal
		});
	} catch (error) {
		// An empty file has no first byte.
		if (error instanceof ApiError && error.status === 416) return { bytes: new Uint8Array(), whole: true };
		throw error;
	}
	const bytes = new Uint8Array(await response.arrayBuffer());
	const total = Number(response.headers.get('Content-Range')?.split('/')[1] ?? bytes.length);
	return { bytes, whole: total <= bytes.length };
}

/** `length` bytes of a file from `start`, or fewer at its end. */
export async function readRange(name: string, start: number, length: number, signal: AbortSignal): Promise<Uint8Array> {
	const response = await request(filePath(name), { headers: { Range: `bytes=${start}-${start + length - 1}` }, signal });
	return new Uint8Array(await response.arrayBuffer());
}

/** A whole file, for previews that need the token or another type; the caller checks the size. */
export async function readAll(name: string, version?: string, signal?: AbortSignal): Promise<Blob> {
	return (await request(filePath(name, { version }), { signal })).blob();
}

/** The content at a download's address; null if it has more than `limit` bytes. */
export async function readAddress(url: string, limit: number, onProgress: (bytes: number) => void, signal: AbortSignal): Promise<Blob | null> {
	const { body, headers } = await request(url, { signal, anonymous: true });
	const reader = body?.getReader();
	const pieces: BlobPart[] = [];
	let received = 0;
	while (reader && Math.max(received, Number(headers.get('Content-Length'))) <= limit) {
		const { done, value } = await reader.read().catch(() => Promise.reject(new Unreachable('the response was interrupted')));
		if (done) return new Blob(pieces);
		pieces.push(value);
		received += value.length;
		onProgress(received);
	}
	await reader?.cancel();
	return null;
}

export const post = <T>(
	path: string,
	body: unknown,
	options: { headers?: Record<string, string>; signal?: AbortSignal | undefined; deadlineMs?: number; anonymous?: boolean } = {}
): Promise<T> =>
	json(path, {
		...options,
		method: 'POST',
		body: JSON.stringify(body),
		headers: { 'Content-Type': 'application/json', ...options.headers }
	});

/** Whether the browser has no token to send along: then a file's plain address is enough. */
export const isOpen = (): boolean => currentToken() === null;

/**
 * An address that the browser's own players and downloads can use. They send no token; where one is needed
 * the node makes an address that opens this file alone, for some minutes.
 */
export async function address(
	name: string,
	options: { version?: string | undefined; download?: boolean } = {},
	signal?: AbortSignal
): Promise<string> {
	const { version, download } = options;
	if (isOpen()) return filePath(name, { ...(version ? { version } : {}), ...(download ? { download } : {}) });
	return (await post<Link>('/v1/links', { name, version, download }, { signal })).url;
}

/** A node looks at every chunk of what it copies or moves: a large file takes minutes. */
const COPY_DEADLINE_MS = 3_600_000;

/** What a copy reads: the head of a name, a surviving version of it, or what a version had that is gone. */
export type CopySource = { from: string; version?: string } | { cid: string; content_type?: string | null; attributes?: Record<string, string> };

/** What is written goes over this version and no other, or else where there is no file; 412 where that is not so. */
const only = (over: string | null | undefined): Record<string, string> => (over ? { 'If-Match': `"${over}"` } : { 'If-None-Match': '*' });

/** Writes `to` from chunks that are there; no byte comes here. */
export const copy = (source: CopySource, to: string, durability: Durability, over?: string, signal?: AbortSignal): Promise<Receipt> =>
	post(
		'/v1/copy',
		{ ...source, to, durability },
		{ headers: only(over), signal, deadlineMs: COPY_DEADLINE_MS }
	);

/** With a `version`, any other one of `from` counts as not found. */
export const move = (from: string, to: string, durability: Durability, over?: string | null, version?: string): Promise<Receipt> =>
	post('/v1/move', { from, version, to, durability }, { headers: only(over), deadlineMs: COPY_DEADLINE_MS });

/** Deletes a file, or one version of it. With `etag` only if that is still its head. */
export async function remove(name: string, options: { version?: string; etag?: string } = {}): Promise<void> {
	await request(filePath(name, { version: options.version }), {
		method: 'DELETE',
		headers: options.etag ? { 'If-Match': options.etag } : {}
	});
}

export const repair = (
	action: 'start' | 'pause' | 'resume',
	options: { bandwidth_mbps?: number; all?: boolean } = {}
): Promise<Accepted> => post('/v1/repair', { action, ...options });

export const scrub = (action: 'start' | 'pause' | 'resume', all = true): Promise<Accepted> => post('/v1/scrub', { action, all });

/** Lets the node that is asked leave; `fewer`: also where there are fewer copies of everything then. */
export const leave = (fewer: boolean): Promise<Accepted> => post(`/v1/cluster/leave${fewer ? '?fewer_copies=1' : ''}`, {});

/** Takes a dead member from the roster now. */
export const forget = (node: string, lost = false): Promise<Accepted> => post(`/v1/cluster/forget/${encodeURIComponent(node)}${lost ? '?lost=1' : ''}`, {});

/** Counters of the node, summed over their labels, and what its clock says. */
export async function counters(
	names: string[],
	signal?: AbortSignal
): Promise<{ counters: Record<string, number>; date: number | null }> {
	const response = await request('/metrics', { signal });
	const date = Date.parse(response.headers.get('Date') ?? '');
	return { counters: readCounters(await response.text(), names), date: Number.isFinite(date) ? date : null };
}

/** Reads Prometheus text; exported for its test. */
export function readCounters(body: string, names: string[]): Record<string, number> {
	const found: Record<string, number> = Object.fromEntries(names.map((name) => [name, 0]));
	for (const line of body.split('\n')) {
		if (line.startsWith('#')) continue;
		const end = line.search(/[{ ]/);
		const name = line.slice(0, end);
		if (end > 0 && name in found) found[name] = (found[name] ?? 0) + Number(line.slice(line.lastIndexOf(' ') + 1));
	}
	return found;
}
