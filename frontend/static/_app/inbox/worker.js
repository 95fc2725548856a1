/**
 * The share target of the installed app. It keeps the posted form in the browser, and opens the page that lists its files.
 *
 * Any site can post here. So the worker has no key, sends nothing to the node, and keeps only the latest form. Its scope is this
 * folder, so it never serves the UI. src/lib/state/inbox.ts reads and clears the form.
 */
const CACHE = 'kepler.inbox';
const FORM = '/_app/inbox/share';
const PAGE = '/files/?shared';
const MAX_BYTES = 2 ** 30;

self.addEventListener('install', () => self.skipWaiting());

self.addEventListener('fetch', (event) => {
	const { request } = event;
	if (request.method === 'POST' && new URL(request.url).pathname === FORM) event.respondWith(receive(request));
});

/** @param {Request} request */
async function receive(request) {
	let size = 0;
	const limit = new TransformStream({
		transform(chunk, output) {
			size += chunk.byteLength;
			if (size > MAX_BYTES) throw new RangeError('the form is too large');
			output.enqueue(chunk);
		}
	});
	const headers = { 'Content-Type': request.headers.get('Content-Type') ?? '', 'Kepler-Received': String(Date.now()) };
	let page = PAGE;
	try {
		const cache = await caches.open(CACHE);
		await cache.delete(FORM);
		await cache.put(FORM, new Response(request.body?.pipeThrough(limit), { headers }));
	} catch {
		page += size > MAX_BYTES ? '=too-large' : '=not-stored';
	}
	return Response.redirect(new URL(page, request.url), 303);
}
