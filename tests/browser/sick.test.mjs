/** A cluster that is not well, in a browser: one word, and why, in plain language; and a page whose own node goes away. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { open, violations } from './lib/browser.mjs';
import { eventually } from './lib/eventually.mjs';
import { chooseDurability, showDetails, state, stored } from './lib/files.mjs';
import { close, suite } from './lib/suite.mjs';

let browser, cluster, node;
suite({ env: { REPAIR_DELAY_SECS: '600' } }, (begun) => ({ browser, cluster, node } = begun));

const word = (page, text) => page.getByTestId('health-word').getByText(text, { exact: true }).waitFor();

test('what the word for the cluster is, and its reasons, are those of the node, whatever they are', async () => {
	const page = await open(browser, `${node.url}/settings`);
	const health = await node.json('/v1/health');
	let said = {};
	await page.route('**/v1/health', (route) => route.fulfill({ json: { ...health, ...said } }));
	await page.goto(`${node.url}/`);
	const cases = [
		['ok', 'Healthy', [], 'All data is fully replicated.'],
		['degraded', 'Degraded', ['3 copies are owed for over a minute'], '3 copies are owed for over a minute'],
		['at-risk', 'At risk', ['7 chunks have one copy that can be reached', 'node-b is dead'], '7 chunks have one copy that can be reached'],
		['unavailable', 'Unavailable', ['2 chunks are on nobody who answers'], '2 chunks are on nobody who answers']
	];
	for (const [status, title, reasons, text] of cases) {
		said = { status, reasons, single_copy: status === 'at-risk' ? 7 : 0, missing: status === 'unavailable' ? 2 : 0 };
		await word(page, title);
		const region = page.getByRole('region', { name: 'Health' });
		await region.getByText(text).waitFor();
		for (const reason of reasons) await region.getByText(reason).waitFor();
		if (status === 'at-risk') await page.getByText('7 chunks with a single known copy').waitFor();
		if (status === 'unavailable') await page.getByText('2 chunks without any known copy').waitFor();
		assert.deepEqual(await violations(page), [], status);
	}
	await page.unrouteAll({ behavior: 'wait' });
	await close(page);
});

test('a cluster that loses one member and then its majority says so without a reload, and is well again', async () => {
	const [a, b, c] = cluster.nodes;
	await a.put('sick/a.bin', randomBytes(9 << 20), 'application/octet-stream', '?durability=all');
	const page = await open(browser, `${a.url}/`);
	const file = await open(browser, `${a.url}/file/sick/a.bin`);
	await showDetails(file);
	await word(page, 'Healthy');
	await c.kill();
	await page.getByRole('region', { name: 'Health' }).getByText(/node-c/).first().waitFor();
	await word(page, 'Degraded');
	await page.getByText('2 of 3 alive').waitFor();
	await file.getByText('4 chunks short of a copy').waitFor();
	assert.deepEqual(await violations(page), []);
	await b.kill();
	await word(page, 'Unavailable');
	await page.getByText('1 of 3 alive').waitFor();
	// What this node knows is shown all the same, and marked.
	await file.getByText(/Too few members answered/).waitFor();
	assert.deepEqual(await violations(page), []);
	assert.deepEqual(await violations(file), []);
	// It takes what needs no more than itself.
	const folder = await open(browser, `${a.url}/files/sick`);
	await chooseDurability(folder, 'fast');
	await folder.getByTestId('file-input').setInputFiles({ name: 'fast.txt', mimeType: 'text/plain', buffer: Buffer.from('fast') });
	await eventually('the upload is done', async () => (await state(folder, 'sick/fast.txt')) === 'done', 60_000);
	assert.equal(String(await stored(a, 'sick/fast.txt')), 'fast');
	// Replacing a file still needs the user's consent.
	await folder.getByTestId('file-input').setInputFiles({ name: 'fast.txt', mimeType: 'text/plain', buffer: Buffer.from('faster') });
	await folder.getByRole('dialog').getByRole('button', { name: 'Replace' }).click();
	await folder.getByText('2 files stored', { exact: true }).waitFor();
	assert.equal(String(await stored(a, 'sick/fast.txt')), 'faster');
	b.start();
	c.start();
	await cluster.settled();
	await word(page, 'Healthy');
	await page.getByText('3 of 3 alive').waitFor();
	await file.getByText('every owner has every chunk').waitFor();
	await file.getByText(/Too few members answered/).waitFor({ state: 'detached' });
	for (const p of [page, file, folder]) await close(p);
});

test('a page whose node is gone says so, finds another member, and recovers when it is back', async () => {
	const [a] = cluster.nodes;
	const page = await open(browser, `${a.url}/files/`);
	// A machine without a network still reaches the nodes that run on it.
	await page.addInitScript(() => Object.defineProperty(navigator, 'onLine', { value: false }));
	await page.reload();
	await page.getByText('via node-a').waitFor();
	await a.kill();
	const banner = page.getByTestId('lost');
	await banner.getByText('Connection lost').waitFor();
	await banner.getByRole('link', { name: /^Open node-[bc]$/ }).waitFor({ timeout: 20_000 });
	assert.deepEqual(await violations(page), []);
	await banner.getByRole('button', { name: 'Stay here' }).click();
	a.start();
	await banner.waitFor({ state: 'detached', timeout: 60_000 });
	await cluster.settled();

	await a.kill();
	await banner.getByText(/going there in/).waitFor({ timeout: 20_000 });
	await page.waitForURL((url) => url.port !== String(a.http) && url.pathname === '/files/', { timeout: 40_000 });
	await page.getByText(/via node-[bc]/).waitFor();
	a.start();
	await cluster.settled();
});
