/** A family on phones: people, passwords, devices, links and the camera roll. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALLOW, open, signIn } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, addPerson, createUser, openTab, shareFolder, uploadPhoto } from '../../harness/browser/family.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { press } from '../../harness/browser/owner.mjs';
import { photo } from '../../harness/browser/photos.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const PASSWORD = 'correct horse';
const PHONE = { viewport: { width: 360, height: 740 }, hasTouch: true, isMobile: true, allow: [ALLOW.token, /status of 403 .*\/v1\/password/] };

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, node } = begun));

const phone = (url = 'about:blank') => open(browser, url, PHONE);
const heading = (page, name) => page.getByRole('heading', { level: 1, name, exact: true }).waitFor();
const texts = async (locator) => (await locator.allTextContents()).map((text) => text.trim());
const tokenOf = (page) => page.evaluate(() => JSON.parse(localStorage.getItem('kepler.token')));
const works = async (token) => (await node.fetch('/v1/me', { headers: { Authorization: `Bearer ${token}` } })).ok;

/** A new user's phone, in the home folder. */
async function member(name) {
	const page = await phone();
	await acceptWelcome(page, await createUser(node, { name }), PASSWORD);
	return page;
}

async function enterPassword(page, name, password) {
	await page.getByLabel('Name').fill(name);
	await page.getByLabel('Password').fill(password);
	await press(page, 'Sign in');
}

/** A new user's phone, with an upload that never finishes and an unsaved edit. */
async function busyMember(name) {
	const page = await member(name);
	await node.put(`${name}/diary.txt`, 'saved', 'text/plain');
	await page.reload();
	await row(page, `${name}/diary.txt`).waitFor();
	await page.route('**/slow.txt?durability=*', () => {});
	await page.getByTestId('file-input').setInputFiles({ name: 'slow.txt', mimeType: 'text/plain', buffer: Buffer.from('slow') });
	await press(page, 'Collapse the uploads');
	await act(page, `${name}/diary.txt`, 'Details and versions');
	await press(page, 'Edit');
	await page.getByLabel('Your version').fill('private');
	return page;
}

test('a person is added, uploads and shares a photo, and is removed', async () => {
	const operator = await phone(node.url);
	await signIn(operator, API_TOKEN);
	const welcome = await addPerson(operator, 'Zoë', async (dialog) => {
		await dialog.getByText('More options').click();
		await dialog.getByLabel('Quota').fill('2');
		await press(dialog, 'Add a folder');
		await dialog.getByLabel('In the folder').fill('Family');
		await inspect(operator, 'add-person');
	});

	const page = await phone();
	await acceptWelcome(page, welcome, PASSWORD);
	await heading(page, 'Zoë');
	await page.getByText('of 2 GiB used').waitFor();
	assert.deepEqual(await texts(page.getByRole('navigation', { name: 'Screens' }).getByRole('listitem')), ['Files', 'Recent', 'Links', 'Trash', 'Account']);
	await uploadPhoto(page, 'beach.jpg', await photo(page, { seed: 1 }));
	await inspect(page, 'member-home');
	const link = await shareFolder(page, (dialog) => dialog.getByText(/^Works .* only/).waitFor());
	const relative = await phone(link);
	await row(relative, 'Zoë/beach.jpg').waitFor();

	await page.getByRole('navigation', { name: 'Shared folders' }).getByRole('link', { name: 'Family' }).click();
	await heading(page, 'Family');
	await uploadPhoto(page, 'hills.jpg', await photo(page, { seed: 2 }));
	await press(page, 'Actions for hills.jpg');
	assert.deepEqual(await texts(page.getByRole('menuitem')), ['Details and versions', 'Preview', 'Download', 'Share…', 'Rename…', 'Move to…', 'Copy…', 'Delete']);
	// Writing to a folder does not include sharing it.
	await page.getByRole('menuitem', { name: 'Share…' }).click();
	await page.getByText('You may not make links in this folder. Ask the administrator').waitFor();
	await page.keyboard.press('Escape');
	await act(page, 'Family/hills.jpg', 'Delete');
	await page.getByText('Deleted hills.jpg').waitFor();
	await openTab(page, 'Trash');
	await row(page, 'Family/hills.jpg').getByText('by you').waitFor();
	await operator.goto(`${node.url}/files/?trash`);
	await row(operator, 'Family/hills.jpg').getByText('by Zoë').waitFor();
	const headers = { Authorization: `Bearer ${await tokenOf(page)}` };
	await node.put('Family/Recipes.md', 'flour');
	assert.ok((await node.fetch('/v1/move', { method: 'POST', headers, body: JSON.stringify({ from: 'Family/Recipes.md', to: 'Family/Cakes.md' }) })).ok);
	assert.deepEqual(await texts(operator.getByRole('navigation', { name: 'Screens' }).getByRole('listitem')), ['Files', 'Recent', 'Links', 'Trash', 'Account', 'Manage']);
	await openTab(operator, 'Activity');
	const log = operator.getByTestId('log');
	await log.getByText(/^Zoë \(Chrome on \w+\) deleted Family\/hills.jpg$/).waitFor();
	const rename = log.getByRole('link', { name: /^Zoë \(.*\) renamed Family\/Recipes.md to Cakes.md$/ });
	await rename.waitFor();
	assert.deepEqual((await texts(rename.locator('[translate=no]'))).slice(1), ['Family/Recipes.md', 'Cakes.md']);
	assert.equal(await log.getByText('Family/Cakes.md').count(), 0, 'the new name is no save of its own');
	await openTab(page, 'Links');
	await page.getByRole('button', { name: 'Revoke Zoë' }).waitFor();
	await page.goto(`${node.url}/cluster`);
	await heading(page, 'Zoë');

	await openTab(operator, 'People');
	await act(operator, 'Zoë', 'Permissions…');
	await operator.getByLabel('Permission', { exact: true }).selectOption('Read, write and share');
	await press(operator, 'Save');
	await operator.getByText('Read and write Family/, and share links').waitFor();
	await inspect(operator, 'people');
	await act(operator, 'Zoë', 'Remove…');
	await press(operator, 'Remove');
	await page.getByText('has expired or was revoked').waitFor();
	await eventually('the link has ended', async () => !(await works(new URL(link).hash.slice(1))));
	assert.ok((await node.fetch('/v1/files/Zoë/beach.jpg')).ok);

	await relative.goto(welcome);
	await relative.getByLabel('New password').fill(PASSWORD);
	await press(relative, 'Continue');
	await relative.getByText('This link has expired or was already used').waitFor();
	for (const one of [operator, page, relative]) await close(one);
});

test('a member manages the password, devices and app keys', async () => {
	const page = await member('ben');
	const link = await shareFolder(page);
	const other = await phone(node.url);
	await enterPassword(other, 'ben', 'a wrong one');
	await other.getByText('The name or the password is wrong.').waitFor();
	await enterPassword(other, 'BEN', PASSWORD);
	await heading(other, 'ben');

	await openTab(page, 'Account');
	await press(page, 'Change password');
	await page.getByLabel('Current password').fill('a wrong one');
	await page.getByLabel('New password').fill('battery staple');
	await page.getByLabel('Sign out my other devices').check();
	await press(page, 'Save');
	await page.getByText('The current password is wrong.').waitFor();
	await page.getByLabel('Current password').fill(PASSWORD);
	await press(page, 'Save');
	await other.getByText('has expired or was revoked').waitFor();

	await press(page, 'Sign in another device');
	await press(page, 'Show the code');
	await other.goto(await page.getByLabel('Sign-in link').inputValue());
	await press(other, 'Sign in');
	await heading(other, 'ben');
	await press(page, 'Done');

	await press(page, 'Connect an app');
	await page.getByLabel('Name of the app').fill('Photo upload');
	await page.getByLabel('Only add files').check();
	await press(page, 'Create key');
	await page.getByText('WebDAV address').waitFor();
	const [address, id, secret] = await texts(page.locator('dialog pre'));
	const headers = { Authorization: `Basic ${btoa(`${id}:${secret}`)}` };
	assert.ok((await fetch(`${address}a.jpg`, { method: 'PUT', body: 'photo', headers })).ok);
	const [uploaded] = (await node.json('/v1/files?prefix=ben/Camera/a')).files;
	assert.equal((await fetch(`${node.url}/dav/${uploaded.name}`, { headers })).ok, false);
	await press(page, 'Done');
	await page.getByRole('button', { name: 'Revoke Photo upload' }).waitFor();
	await inspect(page, 'account');

	const token = await tokenOf(page);
	await press(page, 'Sign out');
	await eventually('its key is revoked', async () => !(await works(token)));
	for (const made of [new URL(link).hash.slice(1), `${id}.${secret}`, await tokenOf(other)]) assert.ok(await works(made), 'what the device made outlives it');
	await enterPassword(page, 'ben', 'battery staple');
	await heading(page, 'ben');
	for (const one of [page, other]) await close(one);
});

test('a camera roll of files named image.jpg is uploaded once, with the screen kept on', async () => {
	const page = await member('cleo');
	await page.evaluate(() => {
		globalThis.locks = [];
		navigator.wakeLock.request = async () => {
			globalThis.locks.push('on');
			return { release: () => globalThis.locks.push('off') };
		};
	});
	const roll = await Promise.all([1, 2, 3, 4, 5, 6].map(async (seed) => ({ name: 'image.jpg', mimeType: 'image/jpeg', buffer: await photo(page, { seed }) })));
	const choose = (files) => page.getByTestId('file-input').setInputFiles(files);
	await choose(roll.slice(0, 3));
	await page.getByText('3 files stored', { exact: true }).waitFor();
	await eventually('the screen may turn off again', async () => (await page.evaluate(() => globalThis.locks.join())) === 'on,off');
	assert.doesNotMatch(await page.getByTestId('uploads').textContent(), /Receipt|copies|copy/);
	await press(page, 'Close the uploads');

	await choose(roll.slice(0, 4).reverse());
	await page.getByText('1 file stored, 3 already there').waitFor();
	assert.equal(page.requests.filter((url) => url.includes('?durability=')).length, 4);
	assert.deepEqual(await stored(node, 'cleo/image (3).jpg'), roll[3].buffer);

	// Photos that are chosen one by one meet in the same question.
	for (const file of roll.slice(4)) await choose(file);
	await page.getByText('2 files exist already').waitFor();
	await press(page, 'Keep both');
	await row(page, 'cleo/image (5).jpg').waitFor();
	await close(page);
});

test('on a phone the tools take one row, the page is installable, and a lost connection is shown', async () => {
	const page = await member('dana');
	const controls = page.getByTestId('tools').locator(':is(input, select, button, a):visible');
	assert.equal(await controls.evaluateAll((all) => new Set(all.map((one) => Math.round(one.getBoundingClientRect().top))).size), 1);

	const { errors, data } = await (await page.context().newCDPSession(page)).send('Page.getAppManifest');
	const { display, icons } = JSON.parse(data);
	assert.deepEqual([errors, display], [[], 'standalone']);
	for (const { src, type } of icons) assert.equal((await fetch(node.url + src)).headers.get('content-type'), type);

	await page.context().setOffline(true);
	await page.getByText('Connection lost.').waitFor();
	await page.context().setOffline(false);
	await page.getByTestId('lost').waitFor({ state: 'detached' });
	await close(page);
});

test('after a revocation, unsaved work returns to its owner and not to the next person', async () => {
	const page = await busyMember('alice');
	const revoke = async () => {
		const [id] = (await tokenOf(page)).split('.');
		assert.ok((await node.fetch(`/v1/keys/${id}`, { method: 'DELETE' })).ok);
		await page.getByText('has expired or was revoked').waitFor();
		assert.equal(await page.getByTestId('uploads').count(), 0);
	};
	await revoke();
	await enterPassword(page, 'ALICE', PASSWORD);
	assert.equal(await page.getByLabel('Your version').inputValue(), 'private');
	await page.getByText('Uploading 1 file').waitFor();

	await revoke();
	await signIn(page, API_TOKEN);
	await heading(page, 'diary.txt');
	assert.equal(await page.getByLabel('Your version').or(page.getByTestId('uploads')).count(), 0);
	await close(page);
});

test('signing out asks before it discards unsaved work', async () => {
	const page = await busyMember('emil');
	await openTab(page, 'Account');
	for (const choice of ['Cancel', 'Discard and sign out']) {
		await press(page, 'Sign out');
		await page.getByText('discards your changes to diary.txt and 1 unfinished upload.').waitFor();
		await press(page, choice);
	}
	await enterPassword(page, 'emil', PASSWORD);
	await heading(page, 'emil');
	assert.equal(await page.getByTestId('uploads').count(), 0);
	await close(page);
});

test('a member sees that their laptop is stuck, and why', async () => {
	const page = await member('sara');
	const report = 'id=1&device=laptop&folder=sara%2F&state=stuck&reason=%3Cb%3Ediary%3C%2Fb%3E%20cannot%20be%20read';
	const headers = { Authorization: `Bearer ${await tokenOf(page)}`, 'Kepler-Sync': report };
	await eventually('the report is stored', async () => {
		await node.fetch('/v1/changes', { headers });
		return (await (await node.fetch('/v1/syncs')).json()).syncs.length;
	});
	await page.goto(`${node.url}/account`);
	const sync = page.getByTestId('syncs').getByRole('listitem').first();
	assert.match(await sync.innerText(), /laptop\s+stuck\s+sara\/\s+No complete sync yet\.\s+Got stuck .*: <b>diary<\/b> cannot be read/);
	await close(page);
});
