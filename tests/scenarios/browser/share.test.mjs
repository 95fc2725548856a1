/** Links for friends: made on a file or a folder, and what whoever opens one sees. Who sends nothing may do everything here, so nothing may be sent without the key. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { ALLOW, open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { act, row, sha, stored } from '../../harness/browser/files.mjs';
import { pictures, sky } from '../../harness/browser/pictures.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1 }, (begun) => {
	({ browser, node } = begun);
	return pictures(node);
});
const folder = mkdtempSync(join(tmpdir(), 'kepler-files-'));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Makes a link on what has this menu, and gives its address. */
async function share(page, name, choose = async () => {}, ability = 'open it') {
	await act(page, name, 'Share…');
	const dialog = page.getByRole('dialog');
	await choose(dialog);
	await dialog.getByRole('button', { name: 'Create link' }).click();
	const address = await dialog.getByTestId('link').inputValue();
	await dialog.getByText(`can ${ability}`).waitFor();
	await dialog.getByRole('button', { name: 'Close' }).last().click();
	return address;
}

/** A link as the API makes it. */
async function link(grants, more = {}) {
	const body = JSON.stringify({ name: 'a link', kind: 'link', grants, ...more });
	const made = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	return { id: made.id, address: `${node.url}/share#${made.id}.${made.secret}` };
}

/** Opens a link as somebody does who was never here. All that the page asks for is kept. */
async function visit(address, options = {}) {
	const page = await open(browser, 'about:blank', { allow: [ALLOW.token], ...options });
	page.asked = [];
	page.on('request', (request) => page.asked.push({ url: new URL(request.url()), key: request.headers().authorization }));
	// A value that is stored only for a while stays if the page is closed meanwhile.
	await page.addInitScript(() => {
		const setItem = Storage.prototype.setItem;
		window.everStored = [];
		Storage.prototype.setItem = function (...entry) {
			window.everStored.push(entry);
			setItem.apply(this, entry);
		};
	});
	await page.goto(address);
	return page;
}

/** It used its key for everything, kept it nowhere, and asked nothing about the machines. */
async function isDiscreet(page, address) {
	const key = new URL(address).hash.slice(1);
	const calls = page.asked.filter(({ url }) => url.pathname.startsWith('/v1/'));
	assert.ok(calls.length > 0);
	for (const { url, key: sent } of calls) {
		assert.ok(sent === `Bearer ${key}` || url.searchParams.has('ticket'), `${url} was asked without the key`);
		assert.match(url.pathname, /^\/v1\/(me|files|links|uploads|thumbnails)\b/);
	}
	for (const { url } of page.asked) assert.ok(!(url.origin + url.pathname + url.search).includes(key), 'the key is in an address that is sent');
	const kept = await page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }, window.everStored, document.cookie]));
	assert.ok(!kept.includes(key.slice(0, 20)), kept);
	assert.equal(await page.getByRole('navigation', { name: 'Screens' }).count(), 0);
}

test('a friend who opens the link of a file sees its name, size and preview, downloads it, and learns of nothing else', async () => {
	const owner = await open(browser, `${node.url}/files/photos/2026`);
	const address = await share(owner, 'photos/2026/transit.png');
	await close(owner);
	const page = await visit(address);
	await page.getByRole('heading', { level: 1, name: 'transit.png' }).waitFor();
	await eventually('the picture is drawn', () => page.locator('main img').evaluate((img) => img.naturalWidth === 720));
	assert.match(await page.getByTestId('size').textContent(), /KiB/);
	const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download' }).click()]);
	assert.equal(download.suggestedFilename(), 'transit.png');
	assert.equal(sha(readFileSync(await download.path())), sha(await stored(node, 'photos/2026/transit.png')));
	await isDiscreet(page, address);
	assert.deepEqual(await violations(page), []);
	await close(page);
});

test('a shared folder is walked through, and what is beside it is not there', async () => {
	const owner = await open(browser, `${node.url}/files/`);
	const address = await share(owner, 'photos/');
	await close(owner);
	const page = await visit(address);
	await page.getByRole('heading', { level: 1, name: 'photos' }).waitFor();
	await row(page, 'photos/cover.png').waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'everyday' }), []);
	await row(page, 'photos/2026/').getByRole('link').click();
	const [download] = await Promise.all([page.waitForEvent('download'), row(page, 'photos/2026/eclipse.png').getByRole('button', { name: 'Download eclipse.png' }).click()]);
	assert.equal(download.suggestedFilename(), 'eclipse.png');
	await row(page, 'photos/2026/eclipse.png').getByRole('link').click();
	const viewer = page.getByTestId('viewer');
	await viewer.getByAltText('eclipse.png').waitFor();
	await page.keyboard.press('ArrowRight');
	await viewer.getByAltText('transit.png').waitFor();
	// The browser's back button closes the viewer, and a reload stays in the folder.
	await page.goBack();
	await viewer.waitFor({ state: 'detached' });
	await row(page, 'photos/2026/transit.png').waitFor();
	await page.reload();
	await row(page, 'photos/2026/transit.png').waitFor();
	await page.getByRole('navigation', { name: 'Folders' }).getByRole('link', { name: 'photos' }).click();
	await row(page, 'photos/cover.png').waitFor();
	await isDiscreet(page, address);
	await page.goto(`${address}/../notes/todo.txt`);
	await page.getByText('This file no longer exists').waitFor();
	await close(page);
});

test('friends drop files into a folder that they do not see, small ones and one in parts', async () => {
	const owner = await open(browser, `${node.url}/files/`);
	await node.fetch('/v1/folders', { method: 'POST', body: JSON.stringify({ name: 'inbox/' }) });
	await node.put('inbox/hello.txt', 'mine', 'text/plain');
	await row(owner, 'inbox/').waitFor();
	const address = await share(owner, 'inbox/', (dialog) => dialog.getByLabel('Only upload new files').check(), 'only upload files');
	await close(owner);
	const page = await visit(address);
	await page.getByRole('heading', { level: 1, name: 'Send files to inbox' }).waitFor();
	assert.equal(await page.getByText('hello.txt').count(), 0);
	const large = randomBytes(65 << 20);
	writeFileSync(join(folder, 'large.bin'), large);
	writeFileSync(join(folder, 'note.txt'), 'note');
	const file = await page.evaluateHandle(() => {
		const transfer = new DataTransfer();
		transfer.items.add(new File(['dropped'], 'hello.txt', { type: 'text/plain' }));
		return transfer;
	});
	await page.dispatchEvent('body', 'drop', { dataTransfer: file });
	await page.getByText('1 file has arrived. Thank you!').waitFor();
	await page.getByTestId('file-input').setInputFiles([join(folder, 'large.bin'), join(folder, 'note.txt')]);
	await page.getByText('3 files have arrived. Thank you!').waitFor();
	assert.deepEqual(await violations(page), []);
	await isDiscreet(page, address);
	assert.ok(page.asked.some(({ url }) => /^\/v1\/uploads\/.+\/5$/.test(url.pathname)), 'the large one went in parts');

	// Each got letters of its own, and what was there is as it was.
	const { files } = await node.json('/v1/files?prefix=inbox/');
	const named = (pattern) => files.map(({ name }) => name).filter((name) => pattern.test(name));
	assert.equal(String(await stored(node, 'inbox/hello.txt')), 'mine');
	assert.equal(String(await stored(node, named(/^inbox\/hello .+\.txt$/)[0])), 'dropped');
	assert.equal(sha(await stored(node, named(/^inbox\/large .+\.bin$/)[0])), sha(large));
	await close(page);
});

test('where friends may also add files, they see them arrive', async () => {
	await node.put('together/first.png', sky(), 'image/png');
	const { address } = await link([{ right: 'read', on: 'together/' }, { right: 'add', on: 'together/' }]);
	const page = await visit(address, { viewport: { width: 360, height: 780 }, hasTouch: true, isMobile: true });
	await row(page, 'together/first.png').waitFor();
	await page.getByTestId('file-input').setInputFiles({ name: 'second.txt', mimeType: 'text/plain', buffer: Buffer.from('second') });
	await page.locator('[data-row^="together/second "]').waitFor();
	assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth), 0);
	await isDiscreet(page, address);
	await close(page);
});

test('a link that was revoked, has expired or is broken off says so kindly', async () => {
	const grants = [{ right: 'read', on: 'planets.csv' }];
	const [revoked, short] = [await link(grants), await link(grants, { expires_in_secs: 1 })];
	const page = await visit(revoked.address);
	await page.getByTestId('preview').getByText('Mercury').waitFor();
	assert.equal((await node.fetch(`/v1/keys/${revoked.id}`, { method: 'DELETE' })).status, 204);
	for (const { address } of [revoked, short]) {
		const headers = { Authorization: `Bearer ${new URL(address).hash.slice(1)}` };
		await eventually('the link has ended', async () => (await node.fetch('/v1/me', { headers })).status === 401);
		await page.goto('about:blank');
		await page.goto(address);
		await page.getByTestId('ended').waitFor();
	}
	assert.deepEqual(await violations(page, { coveredBy: 'everyday' }), []);
	await page.goto(`${node.url}/share`);
	await page.getByText('This link is not complete').waitFor();
	await close(page);
});

test('over plain http, a link is copied from a dialog above the viewer, and the button keeps the focus', async () => {
	await node.put('viewed/sky.png', sky(120, 90, 1), 'image/png');
	const page = await open(browser, `${node.url}/files/viewed`, { permissions: ['clipboard-read', 'clipboard-write'] });
	await row(page, 'viewed/sky.png').getByRole('link').click();
	await page.getByTestId('viewer').getByRole('button', { name: 'More actions' }).click();
	await page.getByRole('menuitem', { name: 'Share…' }).click();
	await page.getByRole('button', { name: 'Create link' }).click();
	const link = await page.getByTestId('link').inputValue();
	await page.evaluate(() => Object.defineProperty(navigator, 'clipboard', { value: undefined, configurable: true }));
	await page.getByRole('button', { name: 'Copy the link' }).click();
	await page.getByRole('button', { name: 'Copied' }).waitFor();
	await page.evaluate(() => delete navigator.clipboard);
	assert.equal(await page.evaluate(() => navigator.clipboard.readText()), link);
	assert.equal(await page.locator(':focus').innerText(), 'Copied');
	await close(page);
});
