/** Keys: made, used and revoked in the browser, on a cluster that lets nobody in without one. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALLOW, elementsAdded, open as openPage, signIn, violations } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { row } from '../../harness/browser/files.mjs';
import { pictures } from '../../harness/browser/pictures.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

/** Every page is asked for its token first. */
const open = (browser, url, options = {}) => openPage(browser, url, { allow: [ALLOW.token], ...options });
let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => {
	({ browser, node } = begun);
	return pictures(node);
});

/** Makes a key by the API. */
async function key(name, grants, more = {}) {
	const made = await (await node.fetch('/v1/keys', { method: 'POST', body: JSON.stringify({ name, grants, ...more }) })).json();
	return { ...made, token: `${made.id}.${made.secret}` };
}

test('a key is shown once, does what it says and nothing else, and is dead once it is revoked', async () => {
	const page = await open(browser, `${node.url}/access`);
	await signIn(page, API_TOKEN);
	await page.getByTestId('no-keys').waitFor();
	await page.getByRole('button', { name: 'New key' }).click();
	const dialog = page.getByRole('dialog');
	assert.deepEqual(await violations(page), []);
	await dialog.getByLabel('Name').fill('phone');
	await dialog.getByLabel('In the folder').fill('photos');
	await dialog.getByLabel('A month').check();
	await dialog.getByRole('button', { name: 'Create key' }).click();
	await dialog.getByText('Copy it now').waitFor();
	assert.deepEqual(await violations(page), []);
	const [, token = ''] = /KEPLER_TOKEN=(\S+)/.exec(await dialog.getByText('KEPLER_TOKEN=').textContent()) ?? [];
	assert.match(token, /^KP\w{18}\.[0-9a-f]{64}$/);
	const s3 = await dialog.getByText('AWS_ACCESS_KEY_ID=').textContent();
	for (const part of [...token.split('.'), node.url, 'us-east-1']) assert.ok(s3.includes(part), `${part} in ${s3}`);
	await dialog.getByRole('button', { name: 'Done' }).click();

	const line = page.locator(`[data-key="${token.slice(0, 20)}"]`);
	await line.getByRole('cell', { name: 'Read and write photos/' }).waitFor();
	const ask = (path, options = {}) => fetch(node.url + path, { ...options, headers: { Authorization: `Bearer ${token}` } }).then((r) => r.status);
	assert.equal(await ask('/v1/files/photos/cover.png'), 200);
	assert.equal(await ask('/v1/files/photos/new.txt', { method: 'PUT', body: 'new' }), 200);
	assert.equal(await ask('/v1/files/planets.csv'), 404);
	assert.equal(await ask('/v1/files/planets.csv', { method: 'PUT', body: 'new' }), 403);

	await line.getByRole('button', { name: 'Revoke phone' }).click();
	await page.getByRole('dialog').getByRole('button', { name: 'Revoke', exact: true }).click();
	await line.waitFor({ state: 'detached' });
	await eventually('it is shut out', async () => (await ask('/v1/files/photos/cover.png')) === 401);
	assert.ok(!(await page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }]))).includes(token));
	await close(page);
});

test('whoever signs in with a key sees what it opens, and is offered nothing that it may not do', async () => {
	const { token, id } = await key('reader', [{ right: 'read', on: 'photos/' }]);
	const page = await open(browser, `${node.url}/files/`);
	await signIn(page, token);
	await page.getByRole('navigation', { name: 'Folders' }).getByRole('link', { name: 'Files' }).click();
	await row(page, 'photos/').waitFor();
	assert.equal(await page.locator('[data-row]').count(), 1);
	const screens = page.getByRole('navigation', { name: 'Screens' });
	await screens.getByText('via node-a').waitFor();
	for (const name of ['Upload files', 'New', 'Share…']) assert.equal(await page.getByRole('button', { name }).count(), 0, name);
	await row(page, 'photos/').getByRole('button', { name: /^Actions/ }).click();
	assert.deepEqual(await page.getByRole('menuitem').allTextContents().then((all) => all.map((text) => text.trim())), ['Open', 'Download']);
	await page.keyboard.press('Escape');
	for (const place of ['/', '/cluster', '/cluster/tasks', '/activity', '/file/photos/cover.png', '/settings']) {
		await page.goto(node.url + place);
		await page.getByRole('heading', { level: 1 }).first().waitFor();
		await screens.getByText('via node-a').waitFor();
	}
	await page.getByText('Read photos/').waitFor();
	assert.equal(await page.getByRole('link', { name: 'Manage' }).count(), 0);

	// Once it is revoked the page says so, and asks for another.
	await node.fetch(`/v1/keys/${id}`, { method: 'DELETE' });
	await eventually('it is refused', async () => (await node.fetch('/v1/me', { headers: { Authorization: `Bearer ${token}` } })).status === 401);
	await page.reload();
	await page.getByText('has expired or was revoked').waitFor();
	await close(page);
});

test('whoever may see nothing of the machines signs in to the files alone', async () => {
	const { token } = await key('friend', [{ right: 'read', on: 'notes/' }, { right: 'write', on: 'notes/' }], { kind: 'link' });
	const page = await open(browser, node.url);
	await signIn(page, token);
	await row(page, 'notes/todo.txt').waitFor();
	await page.getByTestId('file-input').setInputFiles({ name: 'mine.txt', mimeType: 'text/plain', buffer: Buffer.from('mine') });
	await row(page, 'notes/mine.txt').getByRole('link').click();
	await page.getByTestId('preview').getByText('mine').waitFor();
	assert.deepEqual(await page.getByRole('navigation', { name: 'Screens' }).locator('li').allTextContents().then((all) => all.map((text) => text.trim())), ['Files', 'Settings']);
	await close(page);
});

test('a folder that one may only add to is there to go into, and to drop files in', async () => {
	const { token } = await key('scanner', [{ right: 'add', on: 'office/scans/' }, { right: 'read', on: 'notes/' }]);
	const page = await open(browser, `${node.url}/files/`);
	await signIn(page, token);
	await row(page, 'notes/').waitFor();
	await row(page, 'office/').getByRole('link').click();
	await row(page, 'office/scans/').getByRole('link').click();
	await page.getByText('You can upload files here, but not list them').waitFor();
	await page.getByTestId('file-input').setInputFiles({ name: 'page.txt', mimeType: 'text/plain', buffer: Buffer.from('page') });
	await page.getByText('1 file stored').waitFor();
	const { files } = await node.json('/v1/files?prefix=office/scans/');
	assert.match(files[0].name, /^office\/scans\/page \w+\.txt$/);
	await close(page);
});

test('whoever manages a folder makes keys for it and sees no others', async () => {
	await key('hidden', [{ right: 'read', on: 'backups/' }]);
	const { token } = await key('curator', [{ right: 'admin', on: 'photos/' }]);
	const page = await open(browser, `${node.url}/access`);
	await signIn(page, token);
	await page.getByRole('button', { name: 'New key' }).click();
	const dialog = page.getByRole('dialog');
	assert.equal(await dialog.getByLabel('In the folder').inputValue(), 'photos/');
	await dialog.getByLabel('Name').fill('guest');
	await dialog.getByLabel('In the folder').fill('backups/');
	await dialog.getByRole('button', { name: 'Create key' }).click();
	await dialog.getByRole('alert').getByText('may create keys only where').waitFor();
	await dialog.getByLabel('In the folder').fill('photos/2026');
	await dialog.getByRole('button', { name: 'Create key' }).click();
	await dialog.getByRole('button', { name: 'Done' }).click();
	await page.locator('[data-key]').filter({ hasText: 'guest' }).getByText('curator').waitFor();
	assert.equal(await page.getByText('hidden').count(), 0);
	// It was refused once, and says why.
	page.complaints = page.complaints.filter((text) => !/status of 403 .*\/v1\/keys/.test(text));
	await close(page);
});

test('thousands of links are listed without a halt', async () => {
	const letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ';
	const all = Array.from({ length: 5_000 }, (_, i) => ({
		id: `KL${'A'.repeat(14)}${[17_576, 676, 26, 1].map((unit) => letters[Math.floor(i / unit) % 26]).join('')}`,
		name: `link ${i}`, kind: 'link', grants: [{ right: 'read', on: `folder-${i}/` }], made_by: 'root', created_at: new Date(1e12 + i * 1e6).toISOString()
	}));
	const page = await open(browser, `${node.url}/settings`);
	await signIn(page, API_TOKEN);
	await page.route('**/v1/keys?*', (route) => route.fulfill({ json: { keys: [] } }));
	await page.route(/\/v1\/keys(\?after=KLA.*)?$/, (route) => {
		const after = new URL(route.request().url()).searchParams.get('after') ?? '';
		const from = all.findIndex(({ id }) => id > after);
		const keys = from < 0 ? [] : all.slice(from, from + 1000);
		return route.fulfill({ json: { keys, ...(from + 1000 < all.length ? { next: keys.at(-1).id } : {}) } });
	});
	const added = await elementsAdded(page, async () => {
		await openTab(page, 'Access');
		await page.getByText('5,000 entries').waitFor();
	});
	assert.ok(added < all.length, `${added} elements were made`);
	assert.ok((await page.locator('[data-key]').count()) < 100);
	await page.getByPlaceholder('Filter').fill('folder-4321/');
	await page.getByText('link 4321', { exact: true }).waitFor();
	await close(page);
});

test('what is for everybody is seen without signing in, and the rest after it', async () => {
	const { id } = await key('open', [{ right: 'read', on: 'notes/' }], { kind: 'public' });
	const page = await open(browser, node.url, { fresh: true });
	await row(page, 'notes/todo.txt').waitFor();
	await page.getByRole('navigation', { name: 'Folders' }).getByRole('link', { name: 'Files' }).click();
	await row(page, 'notes/').waitFor();
	assert.equal(await page.locator('[data-row]').count(), 1);
	await page.getByRole('button', { name: 'Sign in' }).click();
	await signIn(page, API_TOKEN);
	await row(page, 'photos/').waitFor();
	await page.getByText('via node-a').waitFor();
	await close(page);
	await node.fetch(`/v1/keys/${id}`, { method: 'DELETE' });
});
