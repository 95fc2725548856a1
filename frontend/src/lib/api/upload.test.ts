import { afterEach, expect, it, vi } from 'vitest';
import { sendBody } from './upload';

/** A request that the test answers. */
class FakeRequest {
	static latest: FakeRequest;
	status = 200;
	responseText = '"stored"';
	upload: { onprogress?: (event: { loaded: number }) => void } = {};
	onload = (): void => {};
	onabort = (): void => {};
	open(): void {}
	setRequestHeader(): void {}
	send(): void {
		FakeRequest.latest = this;
	}
	abort(): void {
		this.onabort();
	}
}

afterEach(() => vi.unstubAllGlobals());

it.each([
	['a small body without any progress', 100, null, 'stored'],
	['a large body that has left', 2 << 20, 2 << 20, 'stored'],
	['half of a large body', 2 << 20, 1 << 20, 'AbortError']
])('a cancel after %s', async (_, size, loaded, expected) => {
	vi.stubGlobal('XMLHttpRequest', FakeRequest);
	const cancel = new AbortController();
	const outcome = sendBody<string>('PUT', '/v1/files/a', {}, new Blob([new Uint8Array(size)]), () => {}, cancel.signal);
	if (loaded !== null) FakeRequest.latest.upload.onprogress?.({ loaded });
	cancel.abort();
	FakeRequest.latest.onload();
	expect(await outcome.catch((error: Error) => error.name)).toBe(expected);
});
