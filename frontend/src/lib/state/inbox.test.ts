import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { inbox } from './inbox';

const WORKER = readFileSync(new URL('../../../static/_app/inbox/worker.js', import.meta.url), 'utf8');
const ORIGIN = 'https://files.example';

let stored: Response | undefined;

beforeEach(() => {
	stored = undefined;
	const remove = async () => (stored = undefined);
	const put = async (_: string, response: Response) => (stored = new Response(await response.arrayBuffer(), response));
	vi.stubGlobal('caches', { open: async () => ({ put, delete: remove }), match: async () => stored?.clone(), delete: remove });
	vi.stubGlobal('navigator', { serviceWorker: {} });
});

afterEach(() => {
	vi.useRealTimers();
	vi.unstubAllGlobals();
});

/** Posts to the worker, and returns where it sends the browser. */
async function post(body: FormData | ReadableStream): Promise<string | null> {
	const request = new Request(`${ORIGIN}/_app/inbox/share`, { method: 'POST', body, duplex: 'half' } as RequestInit);
	const response = await new Promise<Response>((respondWith) => {
		const addEventListener = (type: string, listener: (event: unknown) => void) => type === 'fetch' && listener({ request, respondWith });
		new Function('self', WORKER)({ addEventListener });
	});
	return response.headers.get('Location');
}

function form(...names: string[]): FormData {
	const fields = new FormData();
	for (const name of names) fields.append('files', new File(['content'], name));
	return fields;
}

const paths = async () => (await inbox.read()).map(({ path }) => path);

test('the inbox has the latest files, without their folders, for an hour', async () => {
	vi.useFakeTimers({ toFake: ['Date'] });
	await post(form('earlier.jpg'));
	expect(await post(form('a.jpg', 'Family/b.jpg'))).toBe(`${ORIGIN}/files/?shared`);
	vi.advanceTimersByTime(3_599_000);
	expect(await paths()).toEqual(['a.jpg', 'b.jpg']);
	vi.advanceTimersByTime(1_000);
	expect(await paths()).toEqual([]);
	expect(stored).toBeUndefined();
});

test('a form of over 1 GiB is refused, and leaves no earlier files to be taken for it', async () => {
	await post(form('earlier.jpg'));
	const body = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(2 ** 30 + 1)) }, { highWaterMark: 0 });
	expect(await post(body)).toBe(`${ORIGIN}/files/?shared=too-large`);
	expect(await paths()).toEqual([]);
});
