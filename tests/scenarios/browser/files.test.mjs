/** A folder in a browser: what is listed, changed, gone and back. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { ALLOW, elementsAdded, open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { act, row, sha, showDetails, stored } from '../../harness/browser/files.mjs';
import { FULL } from '../../harness/browser/full.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1 }, (begun) => ({ browser, node } = begun));

test('the link and the CID that are copied are those of the file', async () => {
	const { cid, version } = await node.put('copied/ü #1.txt', 'copied', 'text/plain');
	const page = await open(browser, `${node.url}/files/copied`, { permissions: ['clipboard-read', 'clipboard-write'] });
	const copied = () => page.evaluate(() => navigator.clipboard.readText());
	const link = `${node.url}/v1/files/copied/%C3%BC%20%231.txt`;
	await act(page, 'copied/ü #1.txt', 'Copy link');
	await page.getByText('Link copied').waitFor();
	assert.equal(await copied(), link);
	assert.equal(await (await fetch(await copied())).text(), 'copied');
	await act(page, 'copied/ü #1.txt', 'Copy CID');
	await page.getByText('CID copied').waitFor();
	assert.equal(await copied(), cid);

	await row(page, 'copied/ü #1.txt').getByRole('link').click();
	await showDetails(page);
	for (const [label, text] of [['Copy the CID', cid], ['Copy the URL', link], ['Copy the version', version], ['Copy the command', "kepler get 'copied/ü #1.txt'"]]) {
		await page.getByRole('button', { name: label, exact: true }).click();
		await eventually(`${label}: it is on the clipboard`, async () => (await copied()) === text);
	}
	// Also where the page is no secure context, as at another host without TLS: then there is no clipboard to ask for.
	await page.evaluate(() => Object.defineProperty(navigator, 'clipboard', { value: undefined, configurable: true }));
	await page.evaluate(() => document.addEventListener('copy', () => (globalThis.taken = getSelection()?.toString() || document.activeElement.value), { once: true }));
	await page.getByRole('button', { name: 'Copy the CID', exact: true }).click();
	await eventually('it is taken the old way', async () => (await page.evaluate(() => globalThis.taken)) === cid);
	await close(page);
});

test('a file is renamed, copied, deleted, and comes back', async () => {
	const bytes = randomBytes(5 << 20);
	await node.put('verbs/a.bin', bytes, 'application/x-thing');
	const page = await open(browser, `${node.url}/files/verbs`, { allow: [ALLOW.changed, ALLOW.full] });
	await page.route('**/v1/move*', (route) => route.fulfill({ status: 507 }), { times: 1 });
	await act(page, 'verbs/a.bin', 'Rename…');
	await page.getByLabel('Name', { exact: true }).fill('b.bin');
	await page.keyboard.press('Enter');
	await page.getByRole('dialog').getByRole('alert').waitFor();
	assert.equal(await page.getByLabel('Name', { exact: true }).inputValue(), 'b.bin', 'a failure keeps the typed name');
	await page.keyboard.press('Enter');
	await row(page, 'verbs/b.bin').waitFor();
	await row(page, 'verbs/a.bin').waitFor({ state: 'detached' });
	await act(page, 'verbs/b.bin', 'Copy…');
	await page.getByLabel('Name', { exact: true }).fill('../c');
	await page.getByText('A name must not have').waitFor();
	await page.getByLabel('Name', { exact: true }).fill('/verbs/c.bin');
	await page.getByRole('dialog').getByRole('button', { name: 'Copy' }).click();
	await row(page, 'verbs/c.bin').waitFor();

	await act(page, 'verbs/b.bin', 'Delete');
	await row(page, 'verbs/b.bin').waitFor({ state: 'detached' });
	assert.equal((await node.fetch('/v1/files/verbs/b.bin')).status, 404);
	const sent = [];
	page.on('request', (request) => {
		const { pathname } = new URL(request.url());
		if (request.method() !== 'GET' || pathname.startsWith('/v1/chunks/')) sent.push(`${request.method()} ${pathname}`);
	});
	// The row may go before this is said, while the Undo of the renaming is still there.
	await page.locator('.toast', { hasText: 'Deleted' }).getByRole('button', { name: 'Undo' }).click();
	await row(page, 'verbs/b.bin').waitFor();
	assert.deepEqual(sent, ['POST /v1/copy'], 'the node makes it again from its chunks: no byte comes here');
	assert.equal(sha(await stored(node, 'verbs/b.bin')), sha(bytes));
	assert.equal((await node.fetch('/v1/files/verbs/b.bin', { method: 'HEAD' })).headers.get('content-type'), 'application/x-thing');

	// Undo never replaces a new file of the same name.
	await page.getByLabel('Select b.bin').check();
	await page.getByLabel('Select c.bin').check();
	await page.getByRole('button', { name: 'Delete' }).click();
	await page.getByTestId('empty').waitFor();
	await node.put('verbs/c.bin', 'new');
	await page.locator('.toast', { hasText: 'Deleted 2 files' }).getByRole('button', { name: 'Undo' }).click();
	await page.getByText('there is a new file of that name already').waitFor();
	await eventually('it is back', async () => sha(await stored(node, 'verbs/b.bin')) === sha(bytes));
	assert.equal(String(await stored(node, 'verbs/c.bin')), 'new');
	await close(page);
});

test('bringing back says at once that it works, and when it is done', async () => {
	await node.put('slow/large.bin', randomBytes(1000));
	const stat = async () => (await (await fetch(`${node.url}/v1/stat/slow/large.bin`)).json()).versions[0];
	const { created_at } = await stat();
	const page = await open(browser, `${node.url}/files/slow`);
	// As long as it takes for a large file.
	let answer;
	await page.route('**/v1/copy', async (route) => {
		await new Promise((resolve) => (answer = resolve));
		await route.continue();
	});
	await act(page, 'slow/large.bin', 'Delete');
	await page.getByRole('button', { name: 'Undo' }).click();
	await page.getByRole('status').getByText('Restoring large.bin').waitFor();
	assert.deepEqual(await violations(page), []);
	await eventually('the request is held', () => answer);
	answer();
	await page.getByText('large.bin is back').waitFor();
	assert.equal((await stat()).attributes?.mtime, created_at);
	assert.equal(await page.getByText('Restoring').count(), 0);
	await close(page);
});

test('what was collected does not come back, and says so', async () => {
	const page = await open(browser, `${node.url}/files/collected`, { allow: [ALLOW.gone] });
	await page.getByTestId('empty').waitFor();
	await node.put('collected/a.bin', randomBytes(1000));
	await row(page, 'collected/a.bin').waitFor();
	// Chunks that no node has any more, as after the collector's grace.
	await page.route('**/v1/copy', (route) => {
		const body = { ...route.request().postDataJSON(), cid: 'bafkreifwqvs46vuze47wuimepm76irzgg5gl23b37xecsut7dwzkaucdie' };
		return route.continue({ postData: JSON.stringify(body) });
	});
	await act(page, 'collected/a.bin', 'Delete');
	await page.getByRole('button', { name: 'Undo' }).click();
	await page.getByText('its content is no longer stored').waitFor();
	await page.getByTestId('empty').waitFor();
	await close(page);
});

test('a folder is deleted after a question that says how much it is, and comes back', async () => {
	for (const name of ['a.txt', 'deep/b.txt', 'deep/er/c.txt']) await node.put(`clear/whole/${name}`, name, 'text/plain');
	await node.put('clear/wholesome.txt', 'stays', 'text/plain');
	const page = await open(browser, `${node.url}/files/clear`);
	const clear = async () => {
		await row(page, 'clear/whole/').getByRole('button', { name: /^Actions/ }).click();
		await page.getByRole('menuitem', { name: 'Delete…' }).click();
		return page.getByRole('dialog', { name: 'Delete the folder whole?' });
	};
	let dialog = await clear();
	await dialog.getByText('It holds 3 files with').waitFor();
	await dialog.getByText('Share links to them stop working').waitFor();
	await dialog.getByRole('button', { name: 'Cancel' }).click();
	assert.equal(String(await stored(node, 'clear/whole/deep/b.txt')), 'deep/b.txt');
	dialog = await clear();
	await dialog.getByRole('button', { name: 'Delete 3 files' }).click();
	await row(page, 'clear/whole/').waitFor({ state: 'detached' });
	await row(page, 'clear/wholesome.txt').waitFor();
	assert.deepEqual((await node.json('/v1/files?prefix=clear/')).files.map((f) => f.name), ['clear/wholesome.txt']);
	await page.getByText('Deleted 3 files').waitFor();
	await page.getByRole('button', { name: 'Undo' }).click();
	await page.getByText('3 files are back').waitFor();
	await row(page, 'clear/whole/').waitFor();
	for (const name of ['a.txt', 'deep/b.txt', 'deep/er/c.txt']) assert.equal(String(await stored(node, `clear/whole/${name}`)), name);
	await close(page);
});

test('the button that moves to a folder with a long name fits a phone', async () => {
	const name = 'A folder whose name is much wider than the screen of any phone';
	await node.put(`fit/${name}/a.txt`, 'a', 'text/plain');
	await node.put('fit/b.txt', 'b', 'text/plain');
	const page = await open(browser, `${node.url}/files/fit`);
	await act(page, 'fit/b.txt', 'Move to…');
	await page.getByRole('dialog').getByRole('button', { name }).click();
	await page.getByRole('button', { name: `Move to ${name}` }).waitFor();
	await inspect(page, 'move-long-name', { coveredBy: 'folders' });
	await close(page);
});

const STEPS = FULL ? 60 : 5;
const numbered = (i) => `file-${String(i).padStart(6, '0')}.dat`;

/** A page that lists so many files, scrolled to their end; and the elements that a step of it made. */
async function scrolled(total) {
	const page = await open(browser, `${node.url}/`);
	await page.route('**/v1/files?**', (route) => {
		const after = new URL(route.request().url()).searchParams.get('after');
		const start = after === null ? 0 : Number(after.slice(5, 11)) + 1;
		const files = Array.from({ length: 1000 }, (_, i) => ({
			name: numbered(start + i), cid: 'bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku', size: (start + i) * 7, created_at: '2026-03-01T12:00:00.000Z', etag: '"a.0.1"', conflicts: 0
		}));
		const next = start + 1000 < total ? numbered(start + 999) : undefined;
		return route.fulfill({ json: { files, prefixes: [], next } });
	});
	await page.getByRole('link', { name: 'Files', exact: true }).click();
	await page.getByText(`${total.toLocaleString('en')} entries`).waitFor();
	assert.ok((await page.locator('[data-row]').count()) < 120);
	const scrolling = await elementsAdded(page, () =>
		page.evaluate(async (steps) => {
			const height = document.documentElement.scrollHeight;
			for (let i = 0; i <= steps; i += 1) {
				scrollTo(0, (height * i) / steps);
				await new Promise(requestAnimationFrame);
			}
		}, STEPS)
	);
	await row(page, numbered(total - 1)).waitFor();
	assert.ok((await page.locator('[data-row]').count()) < 120);
	return { page, step: scrolling / STEPS };
}

test('very many rows scroll to their end with few of them in the page', async () => {
	// Among the few, too, each step shows other rows.
	const [FEW, MANY] = FULL ? [8_000, 100_000] : [1_000, 10_000];
	const few = await scrolled(FEW);
	await close(few.page);
	const { page, step } = await scrolled(MANY);
	assert.ok(step < 2 * few.step, `a step makes ${step} elements, and ${few.step} among ${FEW} rows`);
	await page.evaluate(() => scrollTo(0, 0));
	const sorting = await elementsAdded(page, async () => {
		await page.getByRole('button', { name: 'Size' }).click();
		await row(page, numbered(MANY - 1)).waitFor();
	});
	assert.ok(sorting < MANY, `sorting makes ${sorting} elements`);
	await close(page);
});
