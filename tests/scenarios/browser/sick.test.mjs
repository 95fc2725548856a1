/** A cluster that is not well, in a browser: one word, and why, in plain language; and a page whose own node goes away. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { chooseDurability, row, showDetails, state, stored } from '../../harness/browser/files.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, cluster, node;
suite({ env: { REPAIR_DELAY_SECS: '600', CHUNK_SIZE_MB: '1' } }, (begun) => ({ browser, cluster, node } = begun));

const word = (page, text) => page.getByTestId('health-word').getByText(text, { exact: true }).waitFor();

test('what is written and deleted through other nodes is shown without a reload', async () => {
	const [, b, c] = cluster.nodes;
	const page = await open(browser, `${node.url}/files/elsewhere`);
	await page.getByTestId('empty').waitFor();
	await b.put('elsewhere/b.txt', 'b', 'text/plain');
	await row(page, 'elsewhere/b.txt').waitFor();
	await c.fetch('/v1/files/elsewhere/b.txt', { method: 'DELETE' });
	await row(page, 'elsewhere/b.txt').waitFor({ state: 'detached' });
	await close(page);
});

test('what the word for the cluster is, and its reasons, are those of the node, whatever they are', async () => {
	const page = await open(browser, `${node.url}/settings`);
	const { summary, health } = await node.json('/v1/summary');
	let said = {};
	await page.route('**/v1/summary', (route) => route.fulfill({ json: { summary, health: { ...health, ...said } } }));
	await page.goto(`${node.url}/cluster/health`);
	const cases = [
		['ok', 'Healthy', [], 'No problems'],
		['degraded', 'Degraded', ['3 copies are owed for over a minute'], '3 copies are owed for over a minute'],
		['at-risk', 'At risk', ['7 chunks have one copy that can be reached', 'node-b is dead'], '7 chunks have one copy that can be reached'],
		['unavailable', 'Unavailable', ['2 chunks are on nobody who answers'], '2 chunks are on nobody who answers']
	];
	for (const [status, title, reasons, text] of cases) {
		const problems = reasons.map((text) => ({ kind: 'any', subject: text, severity: status, since: new Date().toISOString(), text }));
		said = { status, problems, reasons, single_copy: status === 'at-risk' ? 7 : 0, missing: status === 'unavailable' ? 2 : 0 };
		await word(page, title);
		const region = page.getByRole('region', { name: 'Health' });
		await region.getByText(text).waitFor();
		for (const reason of reasons) await region.getByText(reason).waitFor();
		if (status === 'at-risk') await page.getByText('7 chunks with a single known copy').waitFor();
		if (status === 'unavailable') await page.getByText('2 chunks without any known copy').waitFor();
		// The other states are checked where they really occur.
		if (status === 'at-risk') assert.deepEqual(await violations(page, { coveredBy: 'unattended' }), []);
	}
	await page.unrouteAll({ behavior: 'wait' });
	await close(page);
});

test('the overview shows an unknown remedy as text, and claims nothing once the summary fails', async () => {
	const report = await node.json('/v1/summary');
	report.summary.remedies = [{ action: 'of-a-later-release', text: '<b>Dust the machine.</b>', command: 'kepler dust' }];
	const page = await open(browser, node.url);
	await page.route('**/v1/summary', (route) => route.fulfill({ json: report }));
	await page.getByRole('listitem').filter({ hasText: '<b>Dust the machine.</b>' }).getByText('kepler dust').waitFor();
	await page.route('**/v1/summary', (route) => route.fulfill({ status: 503 }));
	await page.getByText('The state of your files is not known').waitFor();
	assert.equal(await page.getByTestId('headline').count(), 0);
	await close(page);
});

test('a page whose machine is unfit offers one that is not', async () => {
	const report = await node.json('/v1/summary');
	for (const machine of report.summary.machines.slice(0, 2)) machine.state = 'unfit';
	const page = await open(browser, `${node.url}/files/`);
	await page.route('**/v1/summary', (route) => route.fulfill({ json: report }));
	const banner = page.getByTestId('lost');
	await banner.getByText('node-a cannot save files.').waitFor();
	await banner.getByRole('link', { name: 'Open node-c' }).waitFor();
	await banner.getByRole('button', { name: 'Stay here' }).click();
	await page.unrouteAll({ behavior: 'wait' });
	await banner.waitFor({ state: 'detached' });
	await close(page);
});

test('a cluster that loses one member and then its majority says so without a reload, and is well again', async () => {
	const [a, b, c] = cluster.nodes;
	await a.put('sick/a.bin', randomBytes(2_200_000), 'application/octet-stream', '?durability=all');
	const page = await open(browser, `${a.url}/cluster/health`);
	const file = await open(browser, `${a.url}/file/sick/a.bin`);
	await showDetails(file);
	await word(page, 'Healthy');
	await file.getByText('every owner has every chunk').waitFor();
	const members = await open(browser, `${a.url}/cluster`);
	await members.locator('[data-member="node-c"] [data-status="alive"]').waitFor();
	// Without polling, only the node's event can show the death.
	await members.route('**/v1/cluster', (route) => route.abort());
	await c.kill();
	await members.locator('[data-member="node-c"] [data-status="dead"]').waitFor();
	await close(members);
	await page.getByRole('region', { name: 'Health' }).getByText(/node-c/).first().waitFor();
	await word(page, 'Degraded');
	await page.getByText('2 of 3 running').waitFor();
	await file.getByText('4 chunks short of a copy').waitFor();
	// A node that is away stays an owner only until it is declared dead. These answers prolong that state.
	await file.route('**/v1/stat/**', async (route) => {
		const json = await a.json('/v1/stat/sick/a.bin');
		for (const chunk of json.chunks) chunk.owners = cluster.nodes.map(({ id }) => id);
		await route.fulfill({ json });
	});
	const lacking = file.getByTitle('node-c owns it and is dead');
	assert.match(await lacking.nth(3).textContent(), /away/);
	await file.unrouteAll({ behavior: 'wait' });
	assert.deepEqual(await violations(page, { coveredBy: 'unattended' }), []);
	await b.kill();
	await word(page, 'Unavailable');
	await page.getByText('1 of 3 running').waitFor();
	// What this node knows is shown all the same, and marked.
	await file.getByText(/Too few machines answered/).waitFor();
	assert.deepEqual(await violations(page), []);
	assert.deepEqual(await violations(file, { coveredBy: 'cluster' }), []);
	// It takes what needs no more than itself.
	const folder = await open(browser, `${a.url}/files/sick`);
	await chooseDurability(folder, 'fast');
	await folder.getByTestId('file-input').setInputFiles({ name: 'fast.txt', mimeType: 'text/plain', buffer: Buffer.from('fast') });
	await eventually('the upload is done', async () => (await state(folder, 'sick/fast.txt')) === 'done');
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
	await page.getByText('3 of 3 running').waitFor();
	await file.getByText('every owner has every chunk').waitFor();
	await file.getByText(/Too few machines answered/).waitFor({ state: 'detached' });
	assert.equal(await lacking.count(), 0);
	assert.equal(await file.getByTitle(/^node-c owns and holds it/).count(), 4);
	for (const p of [page, file, folder]) await close(p);
});

test('an upload for all owners fails while one is away, is no success when tried again, and is one with its receipt later', async () => {
	const [a, b, c] = cluster.nodes;
	const page = await open(browser, `${a.url}/files/all`);
	await chooseDurability(page, 'all');
	await c.kill();
	const sent = [];
	page.on('request', (request) => {
		if (['PUT', 'POST'].includes(request.method())) sent.push(`${request.method()} ${new URL(request.url()).pathname}`);
	});
	const bytes = randomBytes(1_200_000);
	await page.route('**/v1/files/all/f.bin?**', async (route) => {
		if (route.request().method() !== 'PUT') return route.continue();
		// As an owner leaves it that goes away in the middle: published, and not durable on all.
		await a.put('all/f.bin', bytes);
		return route.fulfill({ status: 503, contentType: 'application/problem+json', body: JSON.stringify({ type: 'unknown', title: 'Unknown', status: 503, detail: 'not confirmed' }) });
	});
	await page.getByTestId('file-input').setInputFiles({ name: 'f.bin', mimeType: 'application/octet-stream', buffer: bytes });
	const item = page.locator('[data-testid=uploads] [data-name="all/f.bin"]');
	const state = () => item.getAttribute('data-state');
	await eventually('it has failed', async () => (await state()) === 'failed');
	assert.equal((await b.fetch('/v1/files/all/f.bin', { method: 'HEAD' })).status, 200, 'its bytes can be read all the same');
	await item.getByRole('button', { name: /^Try/ }).click();
	await eventually('it has failed again', async () => sent.length === 2 && (await state()) === 'failed');
	await item.getByText(/2 of the 3 needed replicas/).waitFor();
	assert.equal(await item.getByRole('button', { name: 'Receipt' }).count(), 0);
	c.start();
	await cluster.settled();
	await item.getByRole('button', { name: /^Try/ }).click();
	await item.getByText('not uploaded again, 3 of 3 copies stored').waitFor();
	assert.deepEqual(sent, ['PUT /v1/files/all/f.bin', 'POST /v1/copy', 'POST /v1/copy']);
	const [head] = (await a.json('/v1/stat/all/f.bin')).versions;
	assert.deepEqual([head.size, (await a.json('/v1/stat/all/f.bin')).versions.length], [bytes.length, 1]);
	assert.deepEqual(page.complaints, []);
});

test('a page whose node is gone says so, finds another member, and recovers when it is back', async () => {
	const [a] = cluster.nodes;
	const page = await open(browser, `${a.url}/files/`);
	// A machine without a network still reaches the nodes that run on it.
	await page.addInitScript(() => Object.defineProperty(navigator, 'onLine', { value: false }));
	await page.reload();
	await page.getByText('via node-a').waitFor();
	await page.getByRole('heading', { level: 1 }).click();
	const ownerFiles = () => page.evaluate(() => performance.getEntriesByType('resource').filter(({ name }) => name.includes('/owner.')).length);
	await eventually("the script and the styles of the owner's pages are fetched", async () => (await ownerFiles()) >= 2);
	await a.kill();
	const banner = page.getByTestId('lost');
	await banner.getByText('Connection lost').waitFor();
	await banner.getByRole('link', { name: /^Open node-[bc]$/ }).waitFor();
	await banner.getByRole('button', { name: 'Stay here' }).click();
	assert.deepEqual(await violations(page), []);
	await openTab(page, 'Cluster');
	await page.getByRole('heading', { name: 'Cluster', exact: true }).waitFor();
	await openTab(page, 'Files');
	a.start();
	await banner.waitFor({ state: 'detached' });
	await cluster.settled();

	await a.kill();
	await banner.getByText(/going there in/).waitFor();
	await page.waitForURL((url) => url.port !== String(a.http) && url.pathname === '/files/');
	await page.getByText(/via node-[bc]/).waitFor();
});
