import { afterEach, expect, test, vi } from 'vitest';
import { ApiError } from './http';
import { uploadInParts } from './parts';
import { sendBody, type UploadOptions } from './upload';

vi.mock('./upload');
afterEach(() => vi.unstubAllGlobals());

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
