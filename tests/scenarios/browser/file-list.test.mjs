/** The habits of a file manager, as a member and as a link's guest, by mouse, keyboard and touch. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { test } from 'node:test';
import { ALLOW, open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, chooseNew, createUser, openTab, shareFolder, uploadPhoto } from '../../harness/browser/family.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { centre, dropFiles, longPress } from '../../harness/browser/gestures.mjs';
import { inspect, inspectIfFull } from '../../harness/browser/inspect.mjs';
import { openIphone } from '../../harness/browser/iphone.mjs';
import { press } from '../../harness/browser/owner.mjs';
import { photo, withTimeTaken } from '../../harness/browser/photos.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, node } = begun));

const desktop = (options) => open(browser, 'about:blank', { allow: [ALLOW.token], ...options });
const phone = () => openIphone(browser, [ALLOW.token]);
const choose = (page, name) => page.getByRole('menuitem', { name, exact: true }).click();
const see = (scope, text) => scope.getByText(text).first().waitFor();
const heading = (page, name) => page.getByRole('heading', { name, exact: true }).waitFor();
const menuItems = (page) => page.getByRole('menuitem').allTextContents();
const openShared = (page, name) => page.getByRole('navigation', { name: 'Shared folders' }).getByRole('link', { name }).click();
const grants = (on, ...rights) => rights.map((right) => ({ right, on }));

/** Signs a new user in, who has `files` in their home. */
async function member(page, user, files = []) {
	const welcome = await createUser(node, user);
	await Promise.all(files.map((name) => node.put(`${user.name}/${name}`, 'text')));
	await acceptWelcome(page, welcome, 'correct horse');
	return page;
}

/** Scrolls to the end of the list, opens a row there, and expects Back to return to the same place. */
async function visitAndReturn(page, name, title) {
	await eventually('the list has scrolled', async () => (await page.evaluate(() => (scrollTo(0, 1e6), scrollY > 200))) && row(page, name).isVisible());
	const before = await centre(row(page, name));
	await page.mouse.click(before.x, before.y);
	await heading(page, title);
	await page.goBack();
	await eventually(`${name} is where it was`, async () => Math.abs((await centre(row(page, name))).y - before.y) < 2);
}

test('Back returns to the same place from a folder, a file, the viewer and a search result', async () => {
	const notes = Array.from({ length: 30 }, (_, index) => `${index}/note ${index}.txt`);
	const page = await member(await desktop(), { name: 'ada' }, [...notes, 'a.txt', 'b.png']);
	const link = await shareFolder(page);
	await visitAndReturn(page, 'ada/29/', '29');
	await visitAndReturn(page, 'ada/b.png', 'b.png');
	await press(page, 'Grid');
	await visitAndReturn(page, 'ada/a.txt', 'a.txt');
	await press(page, 'List');
	await page.getByRole('searchbox').fill('note');
	await visitAndReturn(page, 'ada/29/note 29.txt', 'note 29.txt');

	await page.goto(link);
	await visitAndReturn(page, 'ada/29/', '29');
	await page.getByRole('searchbox').fill('note');
	await visitAndReturn(page, 'ada/29/note 29.txt', 'note 29.txt');
	await row(page, 'ada/29/note 29.txt').click({ button: 'right' });
	assert.deepEqual(await menuItems(page), ['Select', 'Open', 'Download']);
	await close(page);
});

test('a drop lands in the row, tile or crumb below it, with its empty folders', async (t) => {
	const local = mkdtempSync(`${tmpdir()}/kepler-drop-`);
	t.after(() => rmSync(local, { recursive: true }));
	mkdirSync(`${local}/Tax/2026/May`, { recursive: true });
	writeFileSync(`${local}/Tax/a.txt`, 'a');
	const page = await member(await desktop(), { name: 'bea', grants: grants('Films/', 'read') }, ['in/row/x', 'in/tile/x']);
	await row(page, 'bea/in/').click();
	await heading(page, 'in');
	await dropFiles(page.getByRole('link', { name: 'Films' }), [`${local}/Tax/a.txt`]);
	await see(page.locator('.toast'), 'You may not add files to Films/');
	await dropFiles(row(page, 'bea/in/row/'), [`${local}/Tax`], () => see(page, 'Drop to store in bea/in/row/'));
	await press(page, 'Grid');
	await dropFiles(row(page, 'bea/in/tile/'), [`${local}/Tax/a.txt`]);
	await dropFiles(page.getByRole('link', { name: 'bea', exact: true }), [`${local}/Tax/2026/May`]);
	const names = async () => (await node.json('/v1/files?prefix=bea/')).files.map(({ name }) => name.slice(4)).filter(Boolean);
	const expected = ['May/', 'in/row/Tax/2026/May/', 'in/row/Tax/a.txt', 'in/row/x', 'in/tile/a.txt', 'in/tile/x'];
	await eventually('everything has arrived', async () => (assert.deepEqual(await names(), expected), true));
	await close(page);
});

test('the mouse and the keyboard select, rename and delete, but not from a field or without permission', async () => {
	await node.put('Rules/a.txt', 'a');
	const page = await member(await desktop(), { name: 'cy', grants: grants('Rules/', 'read') }, ['a.docx', 'b.xlsx', 'c.pptx', 'd.zip']);
	const keys = async (...names) => {
		for (const name of names) await page.keyboard.press(name);
	};
	let deletes = 0;
	page.on('request', (request) => (deletes += request.method() === 'DELETE'));
	for (const [layout, modifier] of [['Grid', 'Meta'], ['List', 'Control']]) {
		await press(page, layout);
		await row(page, 'cy/a.docx').click({ modifiers: [modifier] });
		await row(page, 'cy/c.pptx').click({ modifiers: ['Shift'] });
		await see(page, '3 selected');
		await row(page, 'cy/b.xlsx').click({ button: 'right' });
		assert.deepEqual(await menuItems(page), ['Download', 'Share selection…', 'Copy to…', 'Move to…', 'Delete']);
		await keys('Escape', `${modifier}+a`);
		await see(page, '4 selected');
		await keys('Escape');
	}

	await keys('ArrowDown', 'Space', 'F2', 'Control+a', 'Delete', 'e');
	const field = await centre(page.getByRole('textbox'));
	await page.mouse.click(5, 5);
	await page.mouse.move(field.x, field.y);
	await page.mouse.down();
	await page.mouse.move(5, 5);
	await page.mouse.up();
	await press(page, 'Rename');
	await row(page, 'cy/e').waitFor();
	await keys('/', 'Control+a', 'Delete');
	for (const [name, key] of [['e', 'Delete'], ['d.zip', 'Meta+Backspace']]) {
		await page.getByLabel(`Select ${name}`).check();
		await keys(key);
		await see(page, `Deleted ${name}`);
	}
	await row(page, 'cy/b.xlsx').locator(':focus').waitFor();
	await press(page.locator('.toast', { hasText: 'Deleted d.zip' }), 'Undo');
	await see(page, 'd.zip is back');

	await chooseNew(page, 'New text file');
	await page.getByRole('textbox').fill('a.docx');
	await keys('Enter');
	await see(page, 'already exists');
	await page.getByRole('textbox').fill('list 24.12 ');
	await keys('Enter');
	await page.getByLabel('Your version').fill('milk');
	await press(page, 'Save');
	await page.getByText('Saved', { exact: true }).first().waitFor();
	assert.equal(String(await stored(node, 'cy/list 24.12.txt')), 'milk');

	await openTab(page, 'Recent');
	await row(page, 'cy/a.docx').getByRole('link').press('F2');
	await press(page, 'Cancel');

	await openShared(page, 'Rules');
	await page.getByLabel('Select a.txt').check();
	await keys('Delete', 'F2');
	await press(page, 'Clear the selection');
	assert.equal(deletes, 2);
	await close(page);
});

test('a member undoes a delete while history is off', async () => {
	const page = await member(await desktop({ allow: [ALLOW.token, ALLOW.gone] }), { name: 'hal' }, ['a.txt']);
	assert.ok((await node.fetch('/v1/history?folder=hal/', { method: 'PUT', body: JSON.stringify({ keep_secs: 0 }) })).ok);
	await act(page, 'hal/a.txt', 'Delete');
	await press(page, 'Undo');
	await see(page, 'a.txt is back');
	assert.equal(String(await stored(node, 'hal/a.txt')), 'text');
	await close(page);
});

test('a finger opens a row anywhere, and a long press shows its menu', async () => {
	const long = 'Letter to the insurance about the roof, draft 17.docx';
	const page = await member(await phone(), { name: 'di' }, [`A/${long}`, 'A/b.pdf']);
	await row(page, 'di/A/').tap();
	const name = page.getByRole('link', { name: long, exact: true });
	assert.equal(await name.locator('.cut').evaluate((start) => start.scrollWidth > start.clientWidth && start.nextSibling.textContent), 't 17.docx');
	for (const next of ['Grid', 'List']) {
		await longPress(row(page, 'di/A/b.pdf'));
		await page.getByRole('menuitem', { name: 'Select' }).tap();
		await name.tap();
		await see(page, '2 selected');
		await press(page, 'Clear the selection');
		await press(page, next);
	}
	await longPress(row(page, 'di/A/b.pdf'));
	await inspect(page, 'context-menu');
	// The tap that closes the menu opens nothing.
	await row(page, `di/A/${long}`).tap({ position: { x: 60, y: 20 } });
	await press(page, 'Grid');
	await close(page);
});

test('types are words, and dates and numbers follow the locale', async () => {
	const page = await desktop({ locale: 'de-DE', timezoneId: 'Europe/Berlin' });
	await member(page, { name: 'eva' });
	await node.fetch('/v1/files/eva/Brief.docx', { method: 'PUT', body: Buffer.alloc(1536), headers: { 'Kepler-Attributes': 'mtime=2011-03-04T23%3A30%3A00Z' } });
	await uploadPhoto(page, 'See.jpg', withTimeTaken(await photo(page, { seed: 1 }), '2019:07:14 18:30:00'));
	for (const name of ['Word document', '1,5 KiB', '05.03.2011']) await page.getByRole('cell', { name, exact: true }).waitFor();
	await row(page, 'eva/See.jpg').click();
	await see(page, 'Taken 14.07.2019, 18:30');
	await inspectIfFull(page, 'taken');
	await page.goto(`${node.url}/connect`);
	await heading(page, 'A phone or tablet');
	assert.deepEqual(await page.locator('h2').allTextContents(), ['A phone or tablet', 'A drive on Windows', 'A drive on a Mac or Linux', 'A synchronized folder']);
	await page.getByText(/Ask the administrator for the program|Download the program/).waitFor();
	await inspectIfFull(page, 'member-connect');
	await close(page);
});

test('a member finds a family photo under Recent, gets the permission to send it, and sends it again after a move', async () => {
	const page = await member(await phone(), { name: 'gil', grants: grants('Family/', 'read', 'write') });
	const admin = await member(await desktop(), { name: 'fay', grants: [...grants('/', 'admin'), ...grants('Family/', 'read', 'write')] }, ['secret.txt']);
	const jpeg = await photo(admin, { seed: 2 });
	await uploadPhoto(page, 'own.jpg', jpeg);
	await openShared(admin, 'Family');
	await admin.getByRole('img', { name: 'Shared with gil' }).waitFor();
	await uploadPhoto(admin, 'lake.jpg', jpeg);

	await openTab(page, 'Recent');
	await see(row(page, 'Family/lake.jpg'), 'Added by fay in Family');
	assert.deepEqual(await page.locator('[data-row] a').allTextContents(), ['lake.jpg', 'own.jpg']);
	await inspect(page, 'recent');
	await page.getByLabel('Only from others').check();
	await row(page, 'gil/own.jpg').waitFor({ state: 'detached' });
	await act(page, 'Family/lake.jpg', 'Share…');
	await see(page, 'Ask fay to allow it');
	await inspectIfFull(page, 'share-refused');
	await page.keyboard.press('Escape');

	await openTab(admin, 'People');
	await act(admin, 'gil', 'Permissions…');
	await admin.getByLabel('May share links to files in these folders').check();
	await press(admin, 'Save');
	await see(row(admin, 'gil'), 'and share links');

	await act(page, 'Family/lake.jpg', 'Open its folder');
	await heading(page, 'Family');
	await act(page, 'Family/lake.jpg', 'Share…');
	await press(page, 'Create link');
	await page.getByTestId('link').press('Escape');
	await row(page, 'Family/lake.jpg').getByRole('img', { name: 'Has a link' }).waitFor();
	await inspect(page, 'badges');
	await longPress(row(page, 'Family/lake.jpg'));
	await choose(page, 'Rename…');
	await page.getByRole('textbox').fill('July/lake.jpg');
	await press(page, 'Rename');
	await see(page, 'Share links to it stop working');
	await press(page, 'Move');
	await row(page, 'Family/July/').waitFor();
	await row(page, 'Family/lake.jpg').waitFor({ state: 'detached' });

	await openTab(page, 'Links');
	await see(page, 'lake.jpg was moved to Family/July/lake.jpg');
	await inspect(page, 'ended-link');
	await press(page, 'Share again…');
	await press(page, 'Create link');
	await admin.goto(await page.getByTestId('link').inputValue());
	await admin.getByRole('button', { name: 'Download' }).waitFor();
	await page.getByText('Links that no longer work').waitFor({ state: 'detached' });
	for (const one of [page, admin]) await close(one);
});
