import { afterEach, expect, test, vi } from 'vitest';
import { ApiError, Unreachable } from './http';
import { uploadFile, uploadInParts } from './parts';
import { sendBody, upload, type UploadOptions } from './upload';

vi.mock('./upload');
afterEach(() => {
	vi.unstubAllGlobals();
	vi.useRealTimers();
});

test.each([
	[507, true],
	[403, false]
])('after a part gets %i, the upload is aborted: %s', async (status, isAborted) => {
	const sent: RequestInit[] = [];
	vi.stubGlobal('fetch', async (_: string, init: RequestInit) => {
		sent.push(init);
		return Response.json({ uploads: [], id: 'u', part_bytes: 4 });
	});
	const refusal = new ApiError('refused', status, '', '', null, {});
	vi.mocked(sendBody).mockRejectedValue(refusal);
	const options = { name: 'a', body: new Blob(['abc']), signal: new AbortController().signal };

	await expect(uploadInParts(options as UploadOptions)).rejects.toBe(refusal);
	expect(sent.find((init) => init.method === 'POST')?.body).toContain('"size":3');
	expect(sent.some((init) => init.method === 'DELETE')).toBe(isAborted);
});

const MIB = 1 << 20;
let day = 0;

test.each([
	['a status', 40, new ApiError('unknown-problem', 504, '')],
	['a reset', 40, new Unreachable()],
	['a status', 70, new ApiError('unknown-problem', 499, '')]
])('after %s from a proxy that limits time, %i MiB go on in smaller parts, one at a time', async (_, mib, timeout) => {
	// On another day, the limit of the previous row is forgotten.
	vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + ++day * 86_400_000 });
	let completed = 0;
	vi.stubGlobal('fetch', async (path: string, init: RequestInit) => {
		if (path.includes('complete')) completed = JSON.parse(init.body as string).parts;
		return Response.json({ uploads: [], id: 'u', part_bytes: 4 * MIB });
	});
	const stored: number[] = [];
	let running = 0;
	const pass = async (body: Blob, onProgress: (sent: number) => void) => {
		running += 1;
		const wasAlone = running === 1;
		onProgress(1);
		await new Promise((done) => setTimeout(done));
		running -= 1;
		// The link slows down after the first part.
		if (wasAlone && body.size <= (stored.length === 0 ? 16 : 10) * MIB) return;
		vi.setSystemTime(Date.now() + 60_000);
		onProgress(10 * MIB);
		throw timeout;
	};
	vi.mocked(upload).mockImplementation(({ body, onProgress }) => pass(body, onProgress) as Promise<never>);
	vi.mocked(sendBody).mockImplementation(async (_method, path, _headers, body, onProgress) => {
		await pass(body, onProgress);
		stored[Number(path.split('/').pop()) - 1] = body.size / MIB;
	});
	const body = new Blob([new Uint8Array(mib * MIB)]);
	const options = { name: 'a', body, signal: new AbortController().signal, onProgress: () => {} };

	await uploadFile(options as unknown as UploadOptions);
	expect(stored).toEqual(mib === 40 ? Array(10).fill(4) : [16, ...Array(13).fill(4), 2]);
	expect(completed).toBe(stored.length);
});
