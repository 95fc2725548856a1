/** One upload with progress, which `fetch` cannot tell. */
import { authHeaders, problem, Unreachable } from './http';
import { filePath } from './client';
import { identity } from './identity';
import { outage } from './outage';
import type { Receipt, Durability } from './types';

/** An upload that has stood still for this long during an outage gives up its connection. */
const STALLED_MS = 20_000;

/** The system's buffers take a body of this size at once, so an abort does not keep it from the node. */
const BUFFERED_BYTES = 1 << 20;

export interface UploadOptions {
	name: string;
	body: Blob;
	contentType: string;
	attributes: Record<string, string>;
	durability: Durability;
	/** Only over this version, or where it is null only where there is no file: else it is an ApiError of status 412. */
	over?: string | null | undefined;
	onProgress: (sent: number) => void;
	signal: AbortSignal;
}

/**
 * Stores a file.
 *
 * @throws {ApiError}, {@link Unreachable}, or an AbortError when `signal` says so.
 */
export function upload(options: UploadOptions): Promise<Receipt> {
	const { over } = options;
	const condition: Record<string, string> = over ? { 'If-Match': `"${over}"` } : over === null ? { 'If-None-Match': '*' } : {};
	const attributes = Object.entries(options.attributes).map((pair) => pair.map(encodeURIComponent).join('=')).join('&');
	const headers = { 'Content-Type': options.contentType, ...(attributes ? { 'Kepler-Attributes': attributes } : {}), ...condition };
	const path = `${filePath(options.name)}?durability=${options.durability}`;
	return sendBody<Receipt>('PUT', path, headers, options.body, options.onProgress, options.signal);
}

/**
 * Sends a body and reads the answer. @throws as {@link upload}.
 *
 * `signal` has no effect once the node may have the whole body. The node then stores it, and only its response says so.
 */
export async function sendBody<T>(
	method: 'PUT' | 'POST',
	path: string,
	headers: Record<string, string>,
	body: Blob,
	onProgress: (sent: number) => void,
	signal: AbortSignal
): Promise<T> {
	if (outage.isOn) await outage.wait(signal);
	if (identity.isInDoubt && !(await identity.confirm(signal)) && !signal.aborted) throw new Unreachable();
	return new Promise((resolve, reject) => {
		const xhr = new XMLHttpRequest();
		let mayHaveArrived = body.size <= BUFFERED_BYTES;
		const abort = () => {
			if (!mayHaveArrived) xhr.abort();
		};
		let progressAt = Date.now();
		const watchdog = setInterval(() => {
			if (!outage.isOn || Date.now() - progressAt < STALLED_MS) return;
			reject(new Unreachable('the connection broke while sending'));
			xhr.abort();
		}, 1_000);
		const settle = (act: () => void) => {
			clearInterval(watchdog);
			signal.removeEventListener('abort', abort);
			act();
		};
		xhr.open(method, path);
		for (const [name, value] of Object.entries({ ...authHeaders(), ...headers })) xhr.setRequestHeader(name, value);
		xhr.upload.onprogress = (event) => {
			progressAt = Date.now();
			outage.heard();
			mayHaveArrived ||= event.loaded >= body.size;
			onProgress(event.loaded);
		};
		xhr.onerror = () => {
			identity.doubt();
			settle(() => reject(new Unreachable('the connection broke while sending')));
		};
		xhr.onabort = () => settle(() => reject(new DOMException('cancelled', 'AbortError')));
		xhr.onload = () =>
			settle(() => {
				if (xhr.status !== 200) {
					reject(problem(xhr.status, xhr.responseText, xhr.getResponseHeader('Retry-After')));
					return;
				}
				try {
					resolve(JSON.parse(xhr.responseText));
				} catch (error) {
					reject(error instanceof Error ? error : new Error(String(error)));
				}
			});
		if (signal.aborted) {
			settle(() => reject(new DOMException('cancelled', 'AbortError')));
			return;
		}
		signal.addEventListener('abort', abort);
		xhr.send(body);
	});
}
