/** Two people at once: one acts while the other has a page or a question open. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, createUser } from '../../harness/browser/family.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, node } = begun));

const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const names = async (path) => (await node.json(path)).files.map(({ name }) => name).filter((name) => !name.endsWith('/'));
const send = async (method, path, body) => (await node.fetch(path, { method, body: JSON.stringify(body) })).text();

async function member(name) {
	const page = await open(browser, 'about:blank');
	await acceptWelcome(page, await createUser(node, { name }), 'correct horse');
	return page;
}

test('a confirmed delete keeps a newer file, and its Undo brings the members back', async () => {
	const anna = await member('anna');
	await createUser(node, { name: 'ben' });
	await node.put('anna/Trip/plan.txt', 'hers');
	await node.put('anna/Shared/list.txt', 'hers');
	await send('PATCH', '/v1/sharing/anna/Shared/', { user: 'ben', role: 'write' });

	await act(anna, 'anna/Trip/', 'Delete…');
	await anna.getByText('It holds 1 file').waitFor();
	await node.put('anna/Trip/ticket.pdf', 'his');
	await button(anna, 'Delete 1 file').click();
	await anna.getByText('ticket.pdf was changed meanwhile').waitFor();
	assert.deepEqual(await names('/v1/files?prefix=anna/Trip/'), ['anna/Trip/ticket.pdf']);

	await anna.reload();
	await act(anna, 'anna/Shared/', 'Delete…');
	await button(anna, 'Delete 1 file').click();
	await button(anna, 'Undo').click();
	await anna.getByText('1 file is back').waitFor();
	assert.ok((await node.json('/v1/sharing/anna/Shared/')).members.some(({ user }) => user === 'ben'));
});

test('the restore dialog takes back the changes of one person', async () => {
	const page = await member('cleo');
	const token = await page.evaluate(() => JSON.parse(localStorage.getItem('kepler.token')));
	for (const name of ['a', 'b']) await node.put(`cleo/${name}.txt`, 'good');
	const then = (await node.json('/v1/files?prefix=cleo/b')).files[0].created_at;
	await node.fetch('/v1/files/cleo/a.txt', { method: 'DELETE', headers: { Authorization: `Bearer ${token}` } });
	await node.put('cleo/b.txt', 'newer');

	await page.goto(`${node.url}/files/cleo/?at=${then}`);
	await button(page, 'Restore this folder…').click();
	await page.getByText('1 file will change back').waitFor();
	await page.getByLabel('Take back').selectOption({ label: 'Only the changes of cleo' });
	await page.getByText('1 file will change back').waitFor({ state: 'detached' });
	await inspect(page, 'restore-by');
	await button(page.getByRole('dialog'), 'Restore').click();
	await page.getByText('The restore is finished.').waitFor();
	assert.deepEqual([String(await stored(node, 'cleo/a.txt')), String(await stored(node, 'cleo/b.txt'))], ['good', 'newer']);
});

test('an open page and its running upload follow a rename, and the page follows a change of access', async () => {
	const page = await member('dora');
	await node.put('Trip/plan.txt', 'plan');
	await send('PATCH', '/v1/sharing/Trip/', { user: 'dora', role: 'write' });
	await page.getByRole('link', { name: 'Trip', exact: true }).click();
	await row(page, 'Trip/plan.txt').waitFor();

	const held = [];
	await page.route('**/v1/files/Trip/late.txt?*', (route) => held.push(route));
	await page.locator('input[type=file]').first().setInputFiles({ name: 'late.txt', mimeType: 'text/plain', buffer: Buffer.from('late') });
	await eventually('the upload has begun', () => held.length > 0);
	await send('POST', '/v1/folders/move', { from: 'Trip/', to: 'Rome/' });
	await row(page, 'Rome/plan.txt').waitFor();
	await held[0].continue();
	await row(page, 'Rome/late.txt').waitFor();
	assert.deepEqual(await names('/v1/files?prefix=Trip/'), []);

	await send('PATCH', '/v1/sharing/Rome/', { user: 'dora', role: 'none' });
	await page.getByText('This folder is not shared with you').waitFor();
});

test('an open editor follows a rename with its unsaved text', async () => {
	const page = await member('emil');
	await node.put('emil/Draft/letter.txt', 'Dear');
	await page.goto(`${node.url}/file/emil/Draft/letter.txt`);
	await button(page, 'Edit').click();
	await page.locator('textarea').fill('Dear Dora');
	await send('POST', '/v1/folders/move', { from: 'emil/Draft/', to: 'emil/Sent/' });
	await page.waitForURL(/Sent/);
	await button(page, 'Save').click();
	await page.getByRole('region', { name: 'Editor' }).getByText('Saved', { exact: true }).waitFor();
	assert.equal(String(await stored(node, 'emil/Sent/letter.txt')), 'Dear Dora');
});
