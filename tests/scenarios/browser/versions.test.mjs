/** The versions of a file in a browser: listed, read, brought back. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { sha, stored } from '../../harness/browser/files.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1, env: { CHUNK_SIZE_MB: '1' } }, (begun) => ({ browser, node } = begun));

const versions = (page) => page.getByRole('region', { name: 'Versions' });
const of = (page, version) => versions(page).locator(`[data-version="${version}"]`);

test('every version is listed with its size and how it ended, and each can be read', async () => {
	const texts = ['the first text', 'the second text, which is longer', '{"third": true}'];
	const receipts = [
		await node.put('listed/a.txt', texts[0], 'text/plain'),
		await node.put('listed/a.txt', texts[1], 'text/markdown'),
		await node.put('listed/a.txt', texts[2], 'application/json')
	];
	const page = await open(browser, `${node.url}/file/listed/a.txt`);
	await eventually('all three are listed', async () => (await versions(page).getByRole('listitem').count()) === 3);
	const states = await versions(page).getByRole('listitem').evaluateAll((all) => all.map((li) => [li.dataset.version, li.dataset.state]));
	assert.deepEqual(states, [[receipts[2].version, 'head'], [receipts[1].version, 'earlier'], [receipts[0].version, 'earlier']]);
	for (const [i, state] of ['replaced', 'replaced', 'current'].entries()) {
		const text = await of(page, receipts[i].version).textContent();
		for (const part of [state, `${texts[i].length} B`]) assert.ok(text.includes(part), `${part} is not in ${text}`);
	}
	await inspect(page, 'versions');

	await of(page, receipts[0].version).getByRole('button', { name: /^Preview/ }).click();
	const dialog = page.getByRole('dialog');
	await dialog.getByText(texts[0]).waitFor();
	assert.deepEqual(await violations(page), []);
	await page.keyboard.press('Escape');
	const [download] = await Promise.all([page.waitForEvent('download'), of(page, receipts[1].version).getByRole('button', { name: /^Download/ }).click()]);
	assert.equal(download.suggestedFilename(), 'a.txt');
	assert.equal(readFileSync(await download.path(), 'utf8'), texts[1]);
	await close(page);
});

test('an earlier version comes back without a byte sent, and what was current becomes an earlier one', async () => {
	const old = randomBytes(1_200_000);
	const first = await node.put('again/a.bin', old, 'application/x-old');
	const second = await node.put('again/a.bin', randomBytes(300), 'application/x-new');
	const page = await open(browser, `${node.url}/file/again/a.bin`);
	const sent = [];
	page.on('request', (request) => {
		const { pathname } = new URL(request.url());
		if (request.method() !== 'GET' || pathname.startsWith('/v1/chunks/')) sent.push(`${request.method()} ${pathname}`);
	});
	await of(page, first.version).getByRole('button', { name: 'Restore' }).click();
	await page.getByText(/^The version of .* is back$/).waitFor();
	await eventually('what was current is an earlier one', async () => (await of(page, second.version).getAttribute('data-state')) === 'earlier');
	assert.deepEqual(sent, ['POST /v1/restore']);
	assert.equal(sha(await stored(node, 'again/a.bin')), sha(old));
	const [head] = (await node.json('/v1/stat/again/a.bin')).versions;
	assert.deepEqual([head.content_type, head.supersedes], ['application/x-old', [second.version]]);
	assert.equal(await versions(page).getByRole('listitem').count(), 3);
	await close(page);
});

test('a restore keeps what was written meanwhile as an earlier version', async () => {
	const first = await node.put('meanwhile/a.txt', 'one', 'text/plain');
	await node.put('meanwhile/a.txt', 'two', 'text/plain');
	const page = await open(browser, `${node.url}/file/meanwhile/a.txt`);
	let third;
	await page.route('**/v1/restore', async (route) => {
		third = await node.put('meanwhile/a.txt', 'three', 'text/plain');
		return route.continue();
	});
	await of(page, first.version).getByRole('button', { name: 'Restore' }).click();
	await page.getByText(/^The version of .* is back$/).waitFor();
	assert.equal(String(await stored(node, 'meanwhile/a.txt')), 'one');
	await of(page, third.version).getByRole('button', { name: 'Restore' }).waitFor();
	await close(page);
});

test('a file that is deleted says what it was, and comes back from its own page', async () => {
	const bytes = randomBytes(3000);
	const { version } = await node.put('gone/a.bin', bytes, 'application/x-gone');
	await node.fetch('/v1/files/gone/a.bin', { method: 'DELETE' });
	const page = await open(browser, `${node.url}/file/gone/a.bin`);
	await page.getByText('File not found').waitFor();
	await of(page, version).getByText(/, deleted/).waitFor();
	assert.deepEqual(await violations(page), []);
	await of(page, version).getByRole('button', { name: 'Restore' }).click();
	await page.getByText('Technical details').waitFor();
	assert.equal(sha(await stored(node, 'gone/a.bin')), sha(bytes));
	// A name that never was has none.
	await page.goto(`${node.url}/file/never/was`);
	await page.getByText('File not found').waitFor();
	assert.equal(await versions(page).count(), 0);
	await close(page);
});
