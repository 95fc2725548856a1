/** What members do without the operator, on the oldest supported iPhone. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { ALLOW, signIn } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, createUser, openTab } from '../../harness/browser/family.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { FULL } from '../../harness/browser/full.mjs';
import { inspectIfFull } from '../../harness/browser/inspect.mjs';
import { openIphone } from '../../harness/browser/iphone.mjs';
import { pdf } from '../../harness/browser/media.mjs';
import { follow, press } from '../../harness/browser/owner.mjs';
import { sky } from '../../harness/browser/pictures.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const PASSWORD = 'correct horse';

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, node } = begun));

const phone = () => openIphone(browser, [ALLOW.token, ALLOW.full, /status of 403 .*\/v1\/(purge|password)/]);
const see = (page, text) => page.getByText(text).first().waitFor();
const upload = (page, files) => page.getByTestId('file-input').setInputFiles(files);

async function choose(page, menu, name) {
	await press(page, menu);
	await page.getByRole('menuitem', { name }).click();
}

async function member(user) {
	const page = await phone();
	await acceptWelcome(page, await createUser(node, user), PASSWORD);
	return page;
}

async function selectAllBut(page, name) {
	const box = page.getByLabel(`Select ${name}`);
	await box.check();
	await page.getByRole('button', { name: 'Select all' }).click();
	await box.uncheck();
}

test('small files go in pages, for a member and through an upload link, and each has its own outcome', async () => {
	const page = await member({ name: 'paula' });
	const names = Array.from({ length: 24 }, (_, i) => `é "${i}".txt`);
	const drop = async (target) => {
		const dataTransfer = await target.evaluateHandle((names) => {
			const transfer = new DataTransfer();
			for (const name of names) transfer.items.add(new File([`${name}\n`], name, { lastModified: Date.UTC(2019, 6, 14) }));
			return transfer;
		}, names);
		await target.dispatchEvent('body', 'drop', { dataTransfer });
	};
	await node.put(`paula/${names[5]}`, 'other');
	await node.put(`paula/${names[0]}`, `${names[0]}\n`);
	await drop(page);
	await press(page, 'Replace');
	await see(page, '23 files stored, 1 already there');
	for (const name of names) assert.equal(String(await stored(node, `paula/${name}`)), `${name}\n`);
	const { files } = await node.json('/v1/files?prefix=paula/é');
	for (const file of files.slice(1)) assert.deepEqual([file.content_type, file.attributes.mtime], ['text/plain', '2019-07-14T00:00:00.000Z']);

	const body = JSON.stringify({ name: 'inbox', kind: 'link', grants: [{ right: 'add', on: 'paula/' }] });
	const { id, secret } = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	const friend = await phone();
	await friend.goto(`${node.url}/share#${id}.${secret}`);
	await see(friend, 'Choose files');
	await drop(friend);
	await see(friend, '24 files have arrived');
	assert.equal((await node.json('/v1/files?prefix=paula/é')).files.length, 48);
	for (const sender of [page, friend]) {
		const writes = sender.requests.filter((url) => url.includes('?durability='));
		assert.deepEqual(new Set(writes), new Set([`${node.url}/v1/pages?durability=quorum`]));
		await close(sender);
	}
});

test('a member shares 20 photos with a relative and with another member', async () => {
	const anna = await member({ name: 'anna' });
	const ben = await member({ name: 'ben' });
	await upload(anna, Array.from({ length: 21 }, (_, i) => ({ name: `IMG_${i}.png`, mimeType: 'image/png', buffer: sky(120 + i, 90, i) })));
	await see(anna, /^21 files stored/);
	await press(anna, 'Close the uploads');
	await see(anna, '21 entries');
	await selectAllBut(anna, 'IMG_0.png');
	await inspectIfFull(anna, 'member-selection');

	await press(anna, 'Share selection…');
	await press(anna, 'Create link');
	const link = await anna.getByTestId('link').inputValue();
	await anna.keyboard.press('Escape');
	const relative = await phone();
	await relative.goto(link);
	await see(relative, '20 entries');
	assert.equal(await row(relative, 'anna/IMG_0.png').count(), 0);
	await inspectIfFull(relative, 'member-relative');
	await Promise.all([relative.waitForEvent('download'), see(relative, 'Downloading 20 files'), press(relative, 'Download all')]);
	await close(relative);

	await choose(anna, 'More actions for the selection', 'Copy to…');
	await anna.getByLabel('New folder in here').fill('Trip');
	await press(anna, 'Make');
	await press(anna, 'Copy to Trip');
	await see(anna, 'Copied 20 entries to Trip');
	await follow(anna, 'Trip');
	await choose(anna, 'More actions for this folder', 'Who has access…');
	await anna.getByLabel('Person to add').selectOption('ben');
	await press(anna, 'Give access');
	await anna.getByLabel('Access of ben').waitFor();
	await inspectIfFull(anna, 'member-access');

	await ben.reload();
	await ben.getByPlaceholder('Search all folders').fill('img');
	await see(ben, '20 results');
	await inspectIfFull(ben, 'member-search');
	await selectAllBut(ben, 'IMG_1.png');
	await press(ben, 'Download');
	await see(ben, 'Downloading 19 files');
	await follow(ben, 'Trip');
	await see(ben, '20 entries');
	await anna.getByLabel('Access of ben').selectOption('No access');
	await anna.getByLabel('Access of ben').waitFor({ state: 'detached' });
	await press(anna, 'Done');
	await ben.reload();
	await see(ben, 'This folder is not shared with you');

	await openTab(anna, 'Links');
	assert.deepEqual([...anna.requests, ...relative.requests].filter((url) => url.includes('/owner.')), [], "the owner's pages are not fetched");
	await press(anna, '20 files');
	assert.equal(await anna.getByLabel('Address of the link').inputValue(), link);
	await press(anna, 'Extend…');
	await anna.getByLabel('No end').check();
	await inspectIfFull(anna, 'member-link');
	await press(anna, 'Save');
	await see(anna.getByRole('dialog'), /^never$/);
	for (const page of [anna, ben]) await close(page);
});

test('a member gets out of a full quota, and signs a lost phone out', async () => {
	// This phone is signed in by a code, so the password was never typed on it.
	const lost = await member({ name: 'cleo', quota_bytes: 100_000 });
	await openTab(lost, 'Account');
	await press(lost, 'Sign in another device');
	await press(lost, 'Show the code');
	const page = await phone();
	await page.goto(await lost.getByLabel('Sign-in link').inputValue());
	await press(page, 'Sign in');
	await see(page, '0 B of 97.7 KiB used');

	const send = (name) => upload(page, { name, mimeType: 'application/zip', buffer: randomBytes(60_000) });
	const refusal = page.getByTestId('uploads').getByRole('alert');
	await send('1.zip');
	await press(page, 'Close the uploads');
	await send('2.zip');
	assert.match(await refusal.textContent(), /^There is not enough room in “cleo”: 58.6 KiB of 97.7 KiB are used. Delete files/);
	await act(page, 'cleo/1.zip', 'Delete');
	await press(page, 'Dismiss');
	await press(page, 'Retry failed');
	await act(page, 'cleo/2.zip', 'Delete');
	await press(page, 'Dismiss');
	await press(page, 'Close the uploads');

	await see(page.getByTestId('quota'), 'Delete them to upload again');
	await send('3.zip');
	assert.match(await refusal.textContent(), /Empty the trash, then try again.$/);
	assert.ok(await refusal.evaluate((text) => text.scrollWidth <= text.clientWidth && text.getBoundingClientRect().bottom < innerHeight));
	await inspectIfFull(page, 'member-full');
	await follow(page, 'trash');
	await press(page, 'Empty trash…');
	await press(page, 'Delete for ever');
	await page.getByLabel('Enter your password').fill('a wrong one');
	await press(page, 'Delete for ever');
	await see(page, 'The password is wrong.');
	await inspectIfFull(page, 'member-empty-trash');
	await page.getByLabel('Enter your password').fill(PASSWORD);
	await press(page, 'Delete for ever');
	await see(page, 'The trash is empty');
	await press(page, 'Retry failed');
	await see(page, /^1 file stored/);
	await press(page, 'Close the uploads');

	await openTab(page, 'Account');
	await press(page, 'Sign out everywhere else…');
	await press(page, 'Sign out everywhere');
	await see(lost, 'has expired or was revoked');
	await openTab(page, 'Files');
	await row(page, 'cleo/3.zip').waitFor();

	const operator = lost;
	await signIn(operator, API_TOKEN);
	await openTab(operator, 'People');
	await act(operator, 'cleo', 'Reset password…');
	await operator.getByLabel('Sign out everywhere').check();
	await inspectIfFull(operator, 'member-reset');
	await press(operator, 'Create link');
	await see(page, 'has expired or was revoked');
	await acceptWelcome(page, await operator.getByLabel('Welcome link').inputValue(), 'battery staple');
	for (const one of [page, operator]) await close(one);
});

test('a member restores a file of a deleted shared folder', { skip: !FULL }, async () => {
	const page = await member({ name: 'emil', grants: ['read', 'write'].map((right) => ({ right, on: 'Club/' })) });
	await node.put('Club/rules.txt', 'Be kind.', 'text/plain');
	await (await node.fetch('/v1/folders/Club/', { method: 'DELETE' })).text();
	await page.reload();
	await openTab(page, 'Trash');
	await press(page, 'Restore rules.txt');
	await see(page, 'rules.txt is back');
	await openTab(page, 'Files');
	await row(page, 'emil/Club/').waitFor();
	await close(page);
});

test('a PDF or video that cannot be shown says why, and is saved from the home screen', { skip: !FULL }, async () => {
	const sources = '-f lavfi -i testsrc=d=0.2:s=64x64 -f lavfi -i sine=d=0.2';
	const hevc = execFileSync(demand('ffmpeg'), `-v error ${sources} -c:v libx265 -x265-params log-level=none -tag:v hvc1 -movflags frag_keyframe -f mp4 -`.split(' '));
	const letter = pdf('Dear Dana');
	const page = await member({ name: 'dana' });
	await node.put('dana/film.mp4', hevc, 'video/mp4');
	await node.put('dana/letter.pdf', letter, 'application/pdf');
	await page.goto(`${node.url}/file/dana/film.mp4`);
	await see(page, 'plays only the sound');
	await inspectIfFull(page, 'member-hevc');
	await page.goto(`${node.url}/file/dana/letter.pdf`);
	await see(page, /Download (the PDF|it) to read/);
	await inspectIfFull(page, 'member-pdf');

	await page.evaluate(() => {
		navigator.standalone = true;
		navigator.canShare = ({ files }) => files.length > 0;
		navigator.share = async ({ files: [file] }) => (globalThis.shared = [file.name, file.type, await file.text()]);
	});
	await press(page, 'Save the file');
	await press(page, 'Save…');
	assert.deepEqual(await eventually('the share sheet has it', () => page.evaluate(() => globalThis.shared)), ['letter.pdf', 'application/pdf', String(letter)]);

	// Without https there is no share sheet.
	await page.evaluate(() => (navigator.canShare = undefined));
	await press(page, 'Download');
	const address = await page.getByRole('link', { name: 'Open in Safari' }).getAttribute('href');
	assert.equal(await (await fetch(address.replace('x-safari-', ''))).text(), String(letter));
	await inspectIfFull(page, 'member-save');
	await close(page);
});
