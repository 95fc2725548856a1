/** Folders in a browser: made, renamed, moved by hand and by a dialog, deleted and back. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALLOW, open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { chooseNew } from '../../harness/browser/family.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { FULL } from '../../harness/browser/full.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1 }, (begun) => ({ browser, node } = begun));

const names = async (prefix) => (await node.json(`/v1/files?prefix=${encodeURIComponent(prefix)}`)).files.map((f) => f.name).filter((name) => !name.endsWith('/'));
const dialog = (page) => page.getByRole('dialog');

test('a folder is made, stays without a file in it, and is not made twice', async () => {
	const page = await open(browser, `${node.url}/files/made`, { allow: [ALLOW.changed] });
	const make = async () => {
		await chooseNew(page, 'New folder');
		await dialog(page).getByLabel('Name').fill('ü new');
		await page.keyboard.press('Enter');
	};
	await make();
	await row(page, 'made/ü new/').waitFor();
	await make();
	await dialog(page).getByText('A folder with this name already exists.').waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'look' }), []);
	await page.keyboard.press('Escape');
	await row(page, 'made/ü new/').getByRole('link').click();
	await page.getByTestId('empty').waitFor();
	await close(page);
});

test('a folder is renamed with all that is in it, and back', async () => {
	for (const name of ['a.txt', 'deep/b.txt']) await node.put(`renamed/one/${name}`, name, 'text/plain');
	const page = await open(browser, `${node.url}/files/renamed`);
	await act(page, 'renamed/one/', 'Rename…');
	await dialog(page).getByLabel('Name', { exact: true }).fill('two');
	await page.keyboard.press('Enter');
	await row(page, 'renamed/two/').waitFor();
	await row(page, 'renamed/one/').waitFor({ state: 'detached' });
	assert.deepEqual(await names('renamed/'), ['renamed/two/a.txt', 'renamed/two/deep/b.txt']);
	await page.getByRole('button', { name: 'Undo' }).click();
	await row(page, 'renamed/one/').waitFor();
	await eventually('all is back', async () => (await names('renamed/')).join() === 'renamed/one/a.txt,renamed/one/deep/b.txt');
	await close(page);
});

test('what is picked moves by being dragged onto a folder or onto the path, or by a dialog', async () => {
	for (const name of ['a.txt', 'b.txt', 'sub/c.txt', 'to/d.txt']) await node.put(`moved/here/${name}`, name, 'text/plain');
	const page = await open(browser, `${node.url}/files/moved/here`);
	await page.getByLabel('Select a.txt').check();
	await page.getByLabel('Select the folder sub').check();
	await row(page, 'moved/here/a.txt').dragTo(row(page, 'moved/here/to/'));
	await eventually('both went', async () => (await names('moved/')).join() === 'moved/here/b.txt,moved/here/to/a.txt,moved/here/to/d.txt,moved/here/to/sub/c.txt');
	// Each row that goes shifts the one that is dragged next.
	for (const name of ['a.txt', 'sub/']) await row(page, `moved/here/${name}`).waitFor({ state: 'detached' });

	await row(page, 'moved/here/b.txt').dragTo(page.getByRole('navigation', { name: 'Folders' }).getByRole('link', { name: 'moved' }));
	await eventually('it went up', async () => (await names('moved/')).includes('moved/b.txt'));

	// With the keyboard alone.
	await act(page, 'moved/here/to/', 'Move to…');
	await dialog(page).getByText('No folders in here.').waitFor();
	assert.ok(await dialog(page).getByRole('button', { name: 'Move to here' }).isDisabled());
	assert.deepEqual(await violations(page), []);
	await dialog(page).getByRole('button', { name: 'moved' }).press('Enter');
	await dialog(page).getByLabel('New folder in here').fill('new');
	await page.keyboard.press('Enter');
	await dialog(page).getByRole('button', { name: 'Move to new' }).press('Enter');
	await eventually('it is in the new folder', async () => (await names('moved/new/')).join() === 'moved/new/to/a.txt,moved/new/to/d.txt,moved/new/to/sub/c.txt');
	await close(page);
});

test('nothing is replaced without a question, and what is replaced comes back', async () => {
	await node.put('taken/a.txt', 'comes', 'text/plain');
	await node.put('taken/there/a.txt', 'was there', 'text/plain');
	const page = await open(browser, `${node.url}/files/taken`, { allow: [ALLOW.changed] });
	await row(page, 'taken/a.txt').dragTo(row(page, 'taken/there/'));
	await dialog(page).getByText('This file exists already').waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'look' }), []);
	assert.equal(String(await stored(node, 'taken/there/a.txt')), 'was there');
	await dialog(page).getByRole('button', { name: 'Replace' }).click();
	await eventually('it is replaced', async () => String(await stored(node, 'taken/there/a.txt')) === 'comes');
	await eventually('its old name is gone', async () => (await names('taken/')).join() === 'taken/there/a.txt');
	await page.goto(`${node.url}/file/taken/there/a.txt`);
	// The list also has the file that came, under its old name.
	await page.getByRole('listitem').filter({ hasText: '9 B' }).getByRole('button', { name: /^Restore the version/ }).click();
	await eventually('what was there is back', async () => String(await stored(node, 'taken/there/a.txt')) === 'was there');
	await close(page);
});

test('a folder says how much is in it and since when, where that is cheap to know', async () => {
	for (const [name, size] of [['one/a', 1000], ['one/deep/b', 48], ['two/c', 5]]) await node.put(`sums/${name}`, Buffer.alloc(size));
	const page = await open(browser, `${node.url}/files/sums`);
	await row(page, 'sums/one/').getByRole('cell', { name: '1.02 KiB', exact: true }).waitFor();
	const text = await row(page, 'sums/one/').textContent();
	assert.match(text, /2 files/);
	assert.match(text, /ago|just now/);
	await page.getByRole('button', { name: 'Size' }).click();
	const order = await page.locator('[data-row]').evaluateAll((all) => all.map((one) => one.dataset.row));
	assert.deepEqual(order, ['sums/one/', 'sums/two/']);
	await close(page);
});

test('folders of many files are deleted with what is picked beside them, and come back', async () => {
	const many = Array.from({ length: FULL ? 300 : 40 }, (_, i) => `gone/many/${i % 7}/${String(i).padStart(4, '0')}.txt`);
	for (let i = 0; i < many.length; i += 20) await Promise.all(many.slice(i, i + 20).map((name) => node.put(name, name, 'text/plain')));
	const total = many.length + 1;
	await node.put('gone/beside.txt', 'beside', 'text/plain');
	const page = await open(browser, `${node.url}/files/gone`);
	await row(page, 'gone/many/').waitFor();
	await page.getByLabel('Select all').check();
	await page.getByRole('button', { name: 'Delete' }).click();
	await dialog(page).getByRole('button', { name: `Delete ${total} files` }).click();
	await page.getByText(`Deleted ${total} files`).waitFor();
	await page.getByTestId('empty').waitFor();
	assert.deepEqual(await names('gone/'), []);
	await page.getByRole('button', { name: 'Undo' }).click();
	await page.getByText(`${total} files are back`).waitFor();
	assert.equal((await names('gone/')).length, total);
	assert.equal(String(await stored(node, many[23])), many[23]);
	await close(page);
});

test('a folder is given a limit, shows what is left of it, and says why a file does not fit', async () => {
	await node.put('limited/a.txt', 'a'.repeat(400_000), 'text/plain');
	const page = await open(browser, `${node.url}/files/`, { allow: [ALLOW.full] });
	await act(page, 'limited/', 'Set quota…');
	await dialog(page).getByLabel('Maximum total size').fill('0.5');
	await dialog(page).getByLabel('Unit').selectOption('MiB');
	assert.deepEqual(await violations(page), []);
	await dialog(page).getByRole('button', { name: 'Set the limit' }).click();
	await dialog(page).waitFor({ state: 'detached' });
	assert.deepEqual((await node.json('/v1/quotas')).quotas, [{ folder: 'limited/', bytes: 524_288, used: 400_000, history: 0, protected_history: 0 }]);

	await row(page, 'limited/').getByRole('link').click();
	await page.getByText('391 KiB of 512 KiB used in limited/').waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'family' }), []);
	await page.getByTestId('file-input').setInputFiles({ name: 'large.txt', mimeType: 'text/plain', buffer: Buffer.alloc(200_000) });
	await page.getByTestId('uploads').getByText('is 512 KiB, of which').first().waitFor();

	await page.goto(`${node.url}/files/`);
	await act(page, 'limited/', 'Set quota…');
	await dialog(page).getByText('It uses 391 KiB now.').waitFor();
	await eventually('the limit is there', async () => (await dialog(page).getByLabel('Maximum total size').inputValue()) === '0.5');
	await dialog(page).getByRole('button', { name: 'No limit' }).click();
	await dialog(page).waitFor({ state: 'detached' });
	assert.deepEqual((await node.json('/v1/quotas')).quotas, []);
	await close(page);
});
