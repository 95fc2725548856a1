/** An application on another origin uses S3 on the web UI's port, and gains nothing from a browser that is signed in there. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, test } from 'node:test';
import { ALLOW, open, signIn } from '../../harness/browser/browser.mjs';
import { API_TOKEN } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { photo } from '../../harness/browser/photos.mjs';
import { suite } from '../../harness/browser/suite.mjs';

const SCRIPT = 'globalThis.ran = true;';
const site = createServer((_, response) => response.setHeader('Content-Type', 'text/html').end('<a>open</a>'));
/** `app` is another site, and has a CORS rule. `neighbour` differs from the node only in its port, and has none. */
let app, neighbour;
let browser, node, signed;

suite({ nodes: 1, env: { API_TOKEN, S3_ACCESS_KEY: 'my-app', S3_SECRET_KEY: 'the-secret-of-my-app', S3_BUCKETS: 'uploads' } }, async (started) => {
	({ browser, node } = started);
	await once(site.listen(0, '127.0.0.1'), 'listening');
	app = `http://localhost:${site.address().port}`;
	neighbour = `http://127.0.0.1:${site.address().port}`;
	demand('aws');
	const backend = new URL('../../harness/browser/backend.py', import.meta.url).pathname;
	signed = JSON.parse(execFileSync(demand('python3'), [backend, node.url, app], { env: { ...node.env, AWS_EC2_METADATA_DISABLED: 'true' } }));
	await node.put('uploads/public/page.html', `<p>stored</p><script>${SCRIPT}</script><script src="code.js"></script>`, 'text/html');
	await node.put('uploads/public/code.js', SCRIPT, 'text/javascript');
	await eventually('the folder is public', async () => (await fetch(`${node.url}/uploads/public/code.js`)).ok);
});
after(() => site.close());

/** Whether the page can load the URL as an `img` or a `script`. */
const loads = (page, tag, src) =>
	page.evaluate(
		([tag, src]) =>
			new Promise((resolve) => {
				document.body.append(Object.assign(document.createElement(tag), { src, onload: () => resolve(true), onerror: () => resolve(false) }));
			}),
		[tag, src]
	);

/** Whether the page's request succeeds, as far as the page can see. */
const succeeds = (page, url, init) => page.evaluate(([url, init]) => fetch(url, init).then(({ ok }) => ok, () => false), [url, init]);

test('another origin uploads an image by a presigned URL and by a form, and shows it', async () => {
	const page = await open(browser, app);
	const bytes = [...(await photo(page, { seed: 1 }))];
	const answers = await page.evaluate(
		async ([signed, bytes]) => {
			const image = new Blob([new Uint8Array(bytes)], { type: 'image/jpeg' });
			const put = await fetch(signed.put, { method: 'PUT', body: image });
			const form = new FormData();
			for (const [name, value] of Object.entries({ ...signed.form.fields, file: image })) form.append(name, value);
			const post = await fetch(signed.form.url, { method: 'POST', body: form });
			return { put: put.status, hasEtag: put.headers.has('ETag'), post: post.status };
		},
		[signed, bytes]
	);
	assert.deepEqual(answers, { put: 200, hasEtag: true, post: 204 });
	assert.ok(await succeeds(page, signed.get));
	assert.ok(await loads(page, 'img', signed.get));
	assert.ok(await loads(page, 'img', `${node.url}/uploads/public/form.jpg`));
	assert.deepEqual(page.complaints, []);

	await page.locator('a').evaluate((link, href) => (link.href = href), signed.get);
	await page.locator('a').click();
	await page.waitForURL(signed.get);
	assert.equal(await page.evaluate(() => document.contentType), 'image/jpeg');

	await page.goto(neighbour);
	assert.ok(!(await succeeds(page, signed.put, { method: 'PUT', body: 'no rule allows this origin' })));
});

test('neither another origin nor a stored page has the rights of a signed-in browser', async () => {
	const ui = await open(browser, `${node.url}/files/`, { fresh: true });
	await ui.getByRole('button', { name: 'Sign in', exact: true }).click();
	await signIn(ui, API_TOKEN);
	await node.put('uploads/private.jpg', await photo(ui, { seed: 2 }), 'image/jpeg');
	const page = await ui.context().newPage();
	for (const origin of [app, neighbour]) {
		await page.goto(origin);
		for (const folder of ['uploads', 'v1/files/uploads', 'dav/uploads']) {
			const url = `${node.url}/${folder}`;
			assert.ok(!(await loads(page, 'img', `${url}/private.jpg`)), `${origin} shows ${url}`);
			assert.ok(!(await succeeds(page, `${url}/private.jpg`, { credentials: 'include' })), `${origin} reads ${url}`);
			await succeeds(page, `${url}/written`, { method: 'PUT', body: 'a', credentials: 'include' });
		}
		const body = JSON.stringify({ from: 'uploads/private.jpg', to: 'uploads/written' });
		await succeeds(page, `${node.url}/v1/copy`, { method: 'POST', mode: 'no-cors', body, credentials: 'include' });
	}
	assert.equal((await node.fetch('/v1/files/uploads/written')).status, 404);

	for (const url of [`${node.url}/uploads/public/page.html`, signed.page]) {
		await page.goto(url);
		await page.getByText('stored').waitFor();
		assert.deepEqual(await page.evaluate(() => ({ ran: 'ran' in globalThis, origin: globalThis.origin })), { ran: false, origin: 'null' });
	}
	assert.ok(!(await loads(ui, 'script', '/uploads/public/code.js')));
	await ui.context().close();
});

test('files that another site posts to the share target are uploaded only after a click, and a sign-out clears them', async () => {
	const { share_target: target } = await node.json('/_app/manifest.webmanifest');
	await node.put('Holiday/earlier.txt', 'earlier');
	const page = await open(browser, `${node.url}/files/`, { fresh: true, token: API_TOKEN, allow: [ALLOW.token] });
	const scopes = () => page.evaluate(async () => (await navigator.serviceWorker.getRegistrations()).filter(({ active }) => active).map(({ scope }) => scope));
	await eventually('the worker is active', async () => (await scopes()).length > 0);
	assert.deepEqual(await scopes(), [`${node.url}/_app/inbox/`]);
	const listed = page.getByRole('list', { name: 'Shared files' });
	async function share(...names) {
		await page.goto(app);
		await page.setContent(`<form action="${node.url}${target.action}" method="${target.method}" enctype="${target.enctype}"><input type="file" multiple name="${target.params.files[0].name}"><button>Post</button></form>`);
		await page.locator('input').setInputFiles(names.map((name) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(name) })));
		await page.getByText('Post').click();
		await listed.getByText(names[0]).waitFor();
	}

	await share('one.txt', 'two.txt');
	await page.getByRole('button', { name: 'Choose a folder…' }).and(page.locator(':enabled')).waitFor();
	await inspect(page, 'shared-files');
	await page.getByRole('button', { name: 'Choose a folder…' }).click();
	await page.getByRole('dialog').getByRole('button', { name: 'Holiday', exact: true }).click();
	assert.deepEqual(page.requests.filter((url) => url.includes('one.txt')), []);
	await page.getByRole('button', { name: 'Upload to Holiday' }).click();
	await page.getByText('2 files stored').waitFor();
	await page.locator('[data-row="Holiday/two.txt"]').waitFor();
	assert.equal(await (await node.fetch('/v1/files/Holiday/one.txt')).text(), 'one.txt');
	const isEmpty = () => page.evaluate(async () => (await caches.keys()).length === 0);
	assert.ok(await isEmpty());

	await share('three.txt');
	assert.ok(!(await isEmpty()));
	await page.goto(`${node.url}/settings`);
	await page.getByRole('button', { name: 'Sign out' }).click();
	await eventually('the inbox is cleared', isEmpty);
	assert.deepEqual(page.complaints, []);
	await page.context().close();
});
