/** Uploads in a browser: picked, dropped, many, broken off, tried again. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { ALLOW, open } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { act, item, row, sha, state, stored } from '../../harness/browser/files.mjs';
import { FULL } from '../../harness/browser/full.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1 }, (begun) => ({ browser, node } = begun));
const folder = mkdtempSync(join(tmpdir(), 'kepler-files-'));
after(() => rmSync(folder, { recursive: true, force: true }));

test('a file that is picked is stored, receipted, listed and downloaded as it was', async () => {
	const bytes = randomBytes(9 << 20);
	const path = join(folder, 'picked.bin');
	writeFileSync(path, bytes);
	const page = await open(browser, `${node.url}/files/picked`);
	await page.getByTestId('empty').waitFor();
	await page.getByTestId('file-input').setInputFiles(path);
	await row(page, 'picked/picked.bin').waitFor();
	await item(page, 'picked/picked.bin').getByRole('button', { name: 'Receipt' }).click();
	const receipt = page.getByRole('dialog');
	await receipt.getByText(/1 of \d cop(y|ies) stored/).waitFor();
	await receipt.getByText('Details').click();
	await receipt.getByText('9 MiB in 3 chunks').waitFor();
	await page.keyboard.press('Escape');
	await receipt.waitFor({ state: 'detached' });
	assert.equal(sha(await stored(node, 'picked/picked.bin')), sha(bytes));

	const [download] = await Promise.all([page.waitForEvent('download'), act(page, 'picked/picked.bin', 'Download')]);
	assert.equal(download.suggestedFilename(), 'picked.bin');
	assert.equal(sha(readFileSync(await download.path())), sha(bytes));
	await close(page);
});

test('a folder keeps its folders', async () => {
	mkdirSync(join(folder, 'tree/deep'), { recursive: true });
	writeFileSync(join(folder, 'tree/top.txt'), 'top');
	writeFileSync(join(folder, 'tree/deep/leaf.txt'), 'leaf');
	const page = await open(browser, `${node.url}/files/trees`);
	await page.locator('input[webkitdirectory]').setInputFiles(join(folder, 'tree'));
	await row(page, 'trees/tree/').getByRole('link').click();
	await row(page, 'trees/tree/top.txt').waitFor();
	await row(page, 'trees/tree/deep/').getByRole('link').click();
	await row(page, 'trees/tree/deep/leaf.txt').waitFor();
	await page.getByRole('navigation', { name: 'Folders' }).getByRole('link', { name: 'trees' }).click();
	await row(page, 'trees/tree/').waitFor();
	await close(page);
});

test('many files at once all arrive whole', async () => {
	const files = Array.from({ length: 20 }, (_, i) => ({
		name: `file-${String(i).padStart(2, '0')}.bin`,
		mimeType: 'application/octet-stream',
		buffer: randomBytes(1000 + i * 3511)
	}));
	const page = await open(browser, `${node.url}/files/many`);
	await page.getByTestId('file-input').setInputFiles(files);
	await page.getByText('20 files stored').waitFor();
	await page.getByText(/^20 entries/).waitFor();
	for (const file of files) assert.equal(sha(await stored(node, `many/${file.name}`)), sha(file.buffer), file.name);

	await page.getByLabel('Search').fill('file-1');
	await page.getByText('10 results').waitFor();
	await page.getByLabel('Search').fill('');
	await page.getByRole('button', { name: 'Size' }).click();
	assert.equal(await page.locator('[data-row]').first().getAttribute('data-row'), 'many/file-19.bin');
	await close(page);
});

test('an upload is cancelled, leaves nothing, and succeeds when tried again', async () => {
	const path = join(folder, 'slow.bin');
	const bytes = randomBytes(5 << 20);
	writeFileSync(path, bytes);
	const page = await open(browser, `${node.url}/files/cancelled`);
	const devtools = await page.context().newCDPSession(page);
	await devtools.send('Network.enable');
	// At this rate it outlasts the deadline of the waits below.
	await devtools.send('Network.emulateNetworkConditions', { offline: false, latency: 0, downloadThroughput: -1, uploadThroughput: 16_000 });
	await page.getByTestId('file-input').setInputFiles(path);
	const progress = item(page, 'cancelled/slow.bin').getByRole('progressbar');
	await eventually('some of it is sent', async () => (await progress.evaluate((p) => p.value)) > 0);
	await page.getByTestId('upload-total').getByText(/left/).waitFor();
	await item(page, 'cancelled/slow.bin').getByRole('button', { name: /^Cancel/ }).click();
	await eventually('it is cancelled', async () => (await state(page, 'cancelled/slow.bin')) === 'cancelled');
	assert.equal((await node.fetch('/v1/files/cancelled/slow.bin')).status, 404);
	await devtools.detach();
	await item(page, 'cancelled/slow.bin').getByRole('button', { name: /^Try/ }).click();
	await eventually('it is stored', async () => (await state(page, 'cancelled/slow.bin')) === 'done');
	assert.equal(sha(await stored(node, 'cancelled/slow.bin')), sha(bytes));
	await close(page);
});

/** Runs in a page: uploads to matching URLs never start. `page.route` would copy the body of every part into this process. */
function holdRequests(pattern) {
	const { open } = XMLHttpRequest.prototype;
	XMLHttpRequest.prototype.open = function (method, url, ...rest) {
		if (pattern.test(url)) this.send = () => {};
		open.call(this, method, url, ...rest);
	};
}

test('a large file goes on where it was when the page was closed over it', async () => {
	const path = join(folder, 'large.bin');
	const bytes = randomBytes(65 << 20);
	writeFileSync(path, bytes);
	const put = [];
	const choose = async (heldParts) => {
		const page = await open(browser, `${node.url}/files/parts`);
		if (heldParts) await page.evaluate(holdRequests, heldParts);
		page.on('requestfinished', (request) => request.method() === 'PUT' && put.push(request.url().split('/').pop()));
		await page.getByTestId('file-input').setInputFiles(path);
		return page;
	};
	const first = await choose(/\/v1\/uploads\/.+\/[345]$/);
	await eventually('two parts are there', async () => put.length >= 2);
	await first.close();
	const before = put.length;
	assert.equal(before, 2, 'the other parts were held');
	const second = await choose();
	await eventually('it is stored', async () => (await state(second, 'parts/large.bin')) === 'done');
	assert.ok(put.length - before <= 3, `sent again: ${put}`);
	// One that had come whole when the page was closed is there without an answer that anybody saw.
	assert.equal(new Set(put).size, put.length, `sent again: ${put}`);
	assert.equal(sha(await stored(node, 'parts/large.bin')), sha(bytes));
	await close(second);
});

test('a retry does not send again what is there already', async () => {
	const page = await open(browser, `${node.url}/files/retry`);
	let sent = 0;
	await page.route('**/v1/files/retry/**', async (route) => {
		if (route.request().method() !== 'PUT') return route.continue();
		sent += 1;
		// The node stores it, and its answer is lost.
		await route.fetch();
		await route.abort('connectionreset');
	});
	// Two chunks.
	const bytes = randomBytes(4_200_000);
	await page.getByTestId('file-input').setInputFiles({ name: 'lost.bin', mimeType: 'application/octet-stream', buffer: bytes });
	await eventually('it has failed', async () => (await state(page, 'retry/lost.bin')) === 'failed');
	await item(page, 'retry/lost.bin').getByRole('button', { name: /^Try/ }).click();
	await item(page, 'retry/lost.bin').getByText(/^Already stored; not uploaded again, 1 of \d cop(y|ies) stored$/).waitFor();
	await item(page, 'retry/lost.bin').getByRole('button', { name: 'Receipt' }).waitFor();
	assert.equal(sent, 1);

	// Other bytes of the same length are no reason not to send.
	await node.put('retry/lost.bin', randomBytes(bytes.length));
	await page.unrouteAll();
	await page.route('**/v1/files/retry/other.bin**', (route) => (route.request().method() === 'PUT' && sent++ < 2 ? route.abort() : route.continue()));
	await node.put('retry/other.bin', randomBytes(500));
	const mine = randomBytes(500);
	await page.getByTestId('file-input').setInputFiles({ name: 'other.bin', mimeType: 'application/octet-stream', buffer: mine });
	await eventually('it has failed', async () => (await state(page, 'retry/other.bin')) === 'failed');
	await item(page, 'retry/other.bin').getByRole('button', { name: /^Try/ }).click();
	await page.getByRole('dialog').getByRole('button', { name: 'Replace' }).click();
	await eventually('it is stored', async () => (await state(page, 'retry/other.bin')) === 'done');
	assert.equal(sha(await stored(node, 'retry/other.bin')), sha(mine));
	await close(page);
});

test('what exists is replaced only after a question', async () => {
	await node.put('asked/a.txt', 'old', 'text/plain');
	const page = await open(browser, `${node.url}/files/asked`);
	await row(page, 'asked/a.txt').waitFor();
	const files = ['a.txt', 'b.txt'].map((name) => ({ name, mimeType: 'text/plain', buffer: Buffer.from('new') }));
	await page.getByTestId('file-input').setInputFiles(files);
	await page.getByRole('dialog').getByRole('button', { name: 'Only the new ones' }).click();
	await row(page, 'asked/b.txt').waitFor();
	assert.equal(String(await stored(node, 'asked/a.txt')), 'old');
	await page.getByTestId('file-input').setInputFiles(files[0]);
	await page.getByRole('dialog').getByRole('button', { name: 'Keep both' }).click();
	await row(page, 'asked/a (1).txt').waitFor();
	assert.deepEqual([String(await stored(node, 'asked/a.txt')), String(await stored(node, 'asked/a (1).txt'))], ['old', 'new']);
	await page.getByTestId('file-input').setInputFiles(files);
	await page.getByRole('dialog').getByRole('button', { name: 'Replace' }).click();
	await eventually('it is replaced', async () => String(await stored(node, 'asked/a.txt')) === 'new');
	await close(page);
});

test('the dock folds, cancels all, tries again what failed, and closes when all has ended', async () => {
	const page = await open(browser, `${node.url}/files/dock`, { allow: [ALLOW.full] });
	const dock = page.getByTestId('uploads');
	const files = (from) => Array.from({ length: 4 }, (_, i) => ({ name: `${from + i}.bin`, mimeType: 'application/octet-stream', buffer: randomBytes(1000 + i) }));
	let held = [];
	await page.route('**/v1/files/dock/**', (route) => (route.request().method() === 'PUT' ? held.push(route) : route.continue()));
	await page.getByTestId('file-input').setInputFiles(files(0));
	await dock.getByRole('heading', { name: 'Uploading 4 files' }).waitFor();
	await eventually('three are on their way', () => held.length === 3);
	assert.equal(await dock.getByRole('button', { name: 'Close the uploads' }).count(), 0, 'not while files are on their way');
	await dock.getByRole('button', { name: 'Collapse the uploads' }).click();
	assert.equal(await dock.getByRole('listitem').count(), 0);
	await dock.getByRole('progressbar', { name: 'All uploads' }).waitFor();
	await dock.getByRole('button', { name: 'Show the uploads' }).click();
	await dock.getByRole('button', { name: 'Cancel all' }).click();
	for (let i = 0; i < 4; i += 1) await eventually(`${i} is cancelled`, async () => (await state(page, `dock/${i}.bin`)) === 'cancelled');
	// The requests that were sent are too small to be stopped.
	for (const route of held) await route.continue();
	await dock.getByRole('heading', { name: '3 files stored', exact: true }).waitFor();
	assert.equal((await node.json('/v1/files?prefix=dock/')).files.length, 3);
	await dock.getByRole('button', { name: 'Close the uploads' }).click();
	await dock.waitFor({ state: 'detached' });

	// Refused by a node that is going away, and then not any more.
	held = [];
	let refuse = true;
	await page.unrouteAll({ behavior: 'ignoreErrors' });
	await page.route('**/v1/files/dock/**', (route) =>
		route.request().method() === 'PUT' && refuse
			? route.fulfill({ status: 507, contentType: 'application/problem+json', body: JSON.stringify({ type: 'disk-full', title: 'Disk full', status: 507, detail: 'the disk is full' }) })
			: route.continue()
	);
	await page.getByTestId('file-input').setInputFiles(files(4));
	await dock.getByRole('heading', { name: '4 uploads failed' }).waitFor();
	await eventually('each says why', async () => (await dock.getByRole('listitem').getByText('the disk is full').count()) === 4);
	refuse = false;
	await dock.getByRole('button', { name: 'Retry failed' }).click();
	await dock.getByRole('heading', { name: '4 files stored', exact: true }).waitFor();
	assert.equal((await node.json('/v1/files?prefix=dock/')).files.length, 3 + 4);
	await page.unrouteAll({ behavior: 'wait' });
	// Going elsewhere on the page leaves it where it is.
	await openTab(page, 'Cluster');
	await dock.getByRole('button', { name: 'Receipt' }).first().click();
	const receipt = page.getByRole('dialog');
	await receipt.getByText('Details').click();
	const { versions } = await node.json('/v1/stat/dock/7.bin');
	for (const part of [/^Version$|Version/, versions[0].cid, versions[0].version]) await receipt.getByText(part).first().waitFor();
	await close(page);
});

test('thousands of small files say how many are done, at which pace and what failed, and the page still takes clicks', async () => {
	const page = await open(browser, `${node.url}/files/thousands`, { allow: [ALLOW.full] });
	const dock = page.getByTestId('uploads');
	const total = FULL ? 10_000 : 2_000;
	// The node's part is another matter: every hundredth file fails in its page, and succeeds when it is retried alone.
	const replicas = { wanted: 3, acked: 3, nodes: [], queued: [] };
	const receipt = (name) => ({ name, cid: 'c', size: 4, chunks: 1, version: 'n.1.1', created_at: '2026-03-01T12:00:00.000Z', durability: 'quorum', replicas });
	const failed = { type: 'disk-full', title: 'Disk full', status: 507, detail: 'the disk is full' };
	await page.route('**/v1/pages?*', async (route) => {
		const index = JSON.parse(route.request().postData().split('\n')[0]);
		// The upload must not finish before the test has looked at it.
		await setTimeout(60 * index.length);
		return route.fulfill({ json: { files: index.map(({ name }) => (name.endsWith('00.txt') ? { failed } : { stored: receipt(name) })) } });
	});
	await page.route('**/v1/files/thousands/**', (route) => {
		const name = decodeURIComponent(new URL(route.request().url()).pathname.slice('/v1/files/'.length));
		return route.fulfill(route.request().method() === 'HEAD' ? { status: 404 } : { json: receipt(name) });
	});
	const dropped = async (count) => {
		const data = await page.evaluateHandle((count) => {
			const transfer = new DataTransfer();
			for (let i = 0; i < count; i += 1) transfer.items.add(new File(['text'], `${String(i).padStart(5, '0')}.txt`, { type: 'text/plain' }));
			return transfer;
		}, count);
		await page.dispatchEvent('body', 'drop', { dataTransfer: data });
	};
	await dropped(total);
	await dock.getByRole('heading', { name: new RegExp(`^Uploading, [\\d,]+ of ${total.toLocaleString('en')} files stored$`) }).waitFor();
	await dock.getByText(/files\/s, .* left/).waitFor();
	assert.ok((await dock.getByRole('listitem').count()) < 40, 'only what is in sight is in the page');
	await page.getByRole('button', { name: 'Collapse the uploads' }).click();
	await page.getByRole('button', { name: 'Show the uploads' }).click();
	await dock.getByText(/failed so far$/).waitFor();
	await dock.getByRole('button', { name: 'Cancel all' }).click();
	await dock.getByRole('heading', { name: /uploads? failed$/ }).waitFor();
	await dock.getByRole('button', { name: 'Retry failed' }).click();
	await dock.getByRole('heading', { name: /files stored$/ }).waitFor();
	await page.unrouteAll({ behavior: 'ignoreErrors' });
	await close(page);
});
