/** An owner's way from `kepler init` to a restore and an outage. The suite's own node is a friend's, and has the bucket. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ALLOW, open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, openTab } from '../../harness/browser/family.mjs';
import { FULL } from '../../harness/browser/full.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { Machine } from '../../harness/browser/machine.mjs';
import { confirm, fill, follow, press, startReceiver } from '../../harness/browser/owner.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const PASSWORD = 'correct horse';
const PHONE = { viewport: { width: 360, height: 740 }, isMobile: true, hasTouch: true };
/** `inspect` checks each screen at both sizes, and the other tests here use a desktop. */
const DEVICES = FULL ? { desktop: {}, phone: PHONE } : { phone: PHONE };
const OWNER_PATHS = ['/', '/settings/setup', '/settings/backups', '/settings/backups/restore', '/settings/https', '/cluster/redundancy', '/cluster/disks', '/cluster/health'];

let browser, cluster, friend;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, cluster, node: friend } = begun));

const heading = (page, name) => page.getByRole('heading', { level: 1, name }).waitFor();
const answer = (page, question, text) => page.locator(`[data-answer="${question}"]`).getByText(text).waitFor();

/** Runs `kepler init`, and returns the machine with the link that it has printed. */
async function init(context) {
	const nas = new Machine(context, cluster.folder, 'nas');
	const [link] = /https?:\S+#signin=\S+/.exec(await nas.setUp('kepler init'));
	return { nas, link, origin: new URL(link).origin };
}

async function createAccount(page) {
	await press(page, 'Start the set-up');
	await heading(page, 'Create your account');
	await page.reload();
	await fill(page, { 'Your name': 'Maria', 'New password': PASSWORD });
	await press(page, 'Create the account');
	await heading(page, 'One machine or more');
}

async function addMachine(page, machine) {
	await page.getByText('while either machine is off, you can only read').waitFor();
	await press(page, 'Add a machine');
	await press(page, 'Create invitation');
	await page.getByText('Waiting for a new machine').waitFor();
	await machine.setUp(await page.getByRole('dialog').locator('pre').textContent());
	await page.getByText('attic has joined.').waitFor();
	assert.equal(await page.getByRole('dialog').locator('pre').count(), 0, 'the invitation is used up');
	await confirm(page, 'Done');
	await inspect(page, 'setup-machines');
	await press(page, 'Stay with two machines');
	await confirm(page, 'Confirm');
}

async function addBackup(page, bucket) {
	const grants = ['read', 'write'].map((right) => ({ right, on: `${bucket}/` }));
	const key = await (await friend.fetch('/v1/keys', { method: 'POST', body: JSON.stringify({ name: bucket, grants }) })).json();
	await press(page, 'Add a backup');
	await fill(page, { Server: friend.url, Bucket: bucket, 'Access key ID': key.id, 'Secret key': 'mistyped' });
	await press(page, 'Check and continue');
	await page.getByText(/This place cannot be used: .*check the access key ID, the secret key/).waitFor();
	assert.equal(await page.getByTestId('backup-password').count(), 0);
	await inspect(page, 'backup-target');
	await fill(page, { 'Secret key': key.secret });
	await press(page, 'Check and continue');
	await page.getByText('The server has no bucket of this name.').waitFor();
	assert.equal(await page.getByTestId('backup-password').count(), 0);
	await inspect(page, 'backup-no-bucket', { coveredBy: 'first-run' });
	await press(page, 'Create the bucket');
	await page.getByLabel('I have a copy of this sheet').check();
	await inspect(page, 'backup-sheet');
	await confirm(page, 'Start the backup');
	await page.locator('[data-backup="cloud"]').getByText(/, 1 file, /).waitFor();
}

async function addAlert(page, receiver) {
	await press(page, 'Add an alert');
	await fill(page, { URL: `${receiver.url}/topic` });
	await page.route('**/v1/alerts/*', (route) => route.abort());
	await confirm(page, 'Add and test');
	await page.getByText('The test failed').waitFor();
	await page.getByRole('link', { name: 'Skip for now' }).waitFor();
	await page.unroute('**/v1/alerts/*');
	await page.getByRole('button', { name: /^Test Alert/ }).click();
	await page.getByText('The receiver accepted the test.').waitFor();
	assert.match(receiver.requests.join(), /\/topic .*test/s);
}

/** Returns the welcome link. */
async function addPerson(page) {
	await press(page, 'Add a person');
	await fill(page, { Name: 'Anna' });
	await press(page, 'Add');
	const link = await page.getByLabel('Welcome link').inputValue();
	await confirm(page, 'Done');
	return link;
}

async function restoreFolder(page) {
	await page.getByRole('link', { name: /^Backups/ }).click();
	await follow(page, 'Restore…');
	await fill(page, { Path: '/photos/' });
	await press(page, 'Preview the restore');
	await page.getByText('did you mean Photos?').waitFor();
	await confirm(page, 'Back');
	await press(page, 'Browse…');
	await press(page, 'Open Photos');
	await confirm(page, 'Choose trip.txt');
	assert.equal(await page.getByLabel('Path', { exact: true }).inputValue(), 'Photos/trip.txt');
	await press(page, 'Browse…');
	await page.getByRole('listitem').filter({ hasText: 'trip.txt' }).getByText(/^10 B, .*20\d\d$/).waitFor();
	await inspect(page, 'backup-browse');
	await confirm(page, 'Choose this folder');
	await press(page, 'Preview the restore');
	await page.getByText('1 file will come back.').waitFor();
	await inspect(page, 'backup-preview');
	await press(page, 'Restore');
	await page.getByText('Restored 1 file.').waitFor();
	await follow(page, 'Open the folder');
	await page.locator('[data-row="Photos/trip.txt"]').waitFor();
}

for (const [device, options] of Object.entries(DEVICES)) {
	test(`on a ${device}, an owner sets up two machines, restores a folder and reads what an outage means`, async (context) => {
		const { nas, link, origin } = await init(context);
		const attic = new Machine(context, cluster.folder, 'attic');
		const page = await open(browser, link, { allow: [ALLOW.token], ...options });
		await createAccount(page);
		const headers = { Authorization: `Bearer ${await page.evaluate(() => JSON.parse(localStorage.getItem('kepler.token')))}` };
		const file = (method, body) => fetch(`${origin}/v1/files/Photos/trip.txt`, { method, body, headers });
		const keys = async () => (await (await fetch(`${origin}/v1/keys`, { headers })).json()).keys;
		await eventually("only this device's key is left", async () => (await keys()).length === 1);

		await addMachine(page, attic);
		assert.ok((await file('PUT', 'by the sea')).ok);
		await follow(page, 'Continue');
		await addBackup(page, `from-${device}`);
		await follow(page, 'Continue');
		await addAlert(page, await startReceiver(context));
		await follow(page, 'Continue');
		await addPerson(page);
		await follow(page, 'Continue');
		await heading(page, 'The set-up is complete');
		await page.getByRole('heading', { name: 'Your files are safe.', exact: true }).waitFor();
		await answer(page, 'saving', 'as long as both machines are on');
		await inspect(page, 'setup-end');

		assert.ok((await file('DELETE')).ok);
		await follow(page, 'Overview');
		await restoreFolder(page);
		assert.equal(await (await file('GET')).text(), 'by the sea');

		await openTab(page, 'Overview');
		await attic.run('stop', '--user');
		await answer(page, 'saving', /attic was switched off .*Saving does not work/);
		await answer(page, 'files', /All files are available.*one copy.*Last backup/);
		await page.locator('[data-machine="attic"]').getByText(/switched off since .*\d:\d\d/).waitFor();
		await inspect(page, 'outage');
		await nas.run('stop', '--user');
		await page.getByText('The state of your files is not known').waitFor();
		await close(page);
	});
}

test('only the link starts the set-up, another device resumes it, and a member gets none of its pages', async (context) => {
	const { nas, link, origin } = await init(context);
	const other = await open(browser, `${origin}/settings/setup`, { allow: [ALLOW.token] });
	await other.getByText('open the link that kepler init printed').waitFor();
	assert.equal(await other.locator('input').count(), 0);
	await inspect(other, 'no-account');
	const claim = await fetch(`${origin}/v1/users`, { method: 'POST', headers: { 'Kepler-Client': 'test' }, body: JSON.stringify({ name: 'visitor', grants: [] }) });
	assert.equal(claim.status, 401);

	const page = await open(browser, link, { allow: [ALLOW.token, /status of 400 .*\/v1\/users/] });
	await press(page, 'Start the set-up');
	await heading(page, 'Create your account');
	await fill(page, { 'Your name': 'Maria/Tom', 'New password': PASSWORD });
	await press(page, 'Create the account');
	await page.getByText(/^a user's name has .* anyone$/).waitFor();
	await inspect(page, 'setup-account');
	for (const title of ['Create your account', 'One machine or more', 'Keep a backup', 'Hear of problems', 'Invite the first person']) {
		await heading(page, title);
		await follow(page, 'Skip for now');
	}
	await page.getByText('Left for later: Account, Machines, Backup, Alert, People.').waitFor();
	await follow(page, 'Overview');
	await page.locator('[data-tone="note"]').getByText(/one copy.*There is no backup/).waitFor();
	await page.getByRole('link', { name: 'Continue the set-up' }).waitFor();
	await inspect(page, 'new-cluster', { coveredBy: 'first-run' });

	await other.goto(link);
	await press(other, 'Start the set-up');
	await other.getByText('was already used').waitFor();
	await press(other, 'Sign in');

	await page.goto(/http\S+/.exec(await nas.run('open'))[0]);
	await createAccount(page);
	await press(page, 'Stay with one machine');
	await confirm(page, 'Confirm');
	await page.getByRole('link', { name: 'Machines, done' }).waitFor();

	await fill(other, { Name: 'Maria', Password: PASSWORD });
	await press(other, 'Sign in');
	await heading(other, 'Keep a backup');
	await follow(other, 'People');
	await acceptWelcome(page, await addPerson(other), PASSWORD);
	await close(other);

	const before = page.requests.length;
	for (const path of OWNER_PATHS) {
		await page.goto(origin + path);
		await page.waitForURL('**/files/Anna');
	}
	assert.deepEqual(page.requests.slice(before).filter((url) => /\/v1\/(backup|https|disks|users|cluster\/redundancy)/.test(url)), []);
	await close(page);
});

test("a new cluster gets a lost one's files and people back from its disk", async (context) => {
	const usb = join(cluster.folder, 'usb');
	const passwordFile = join(cluster.folder, 'password');
	mkdirSync(usb);
	writeFileSync(passwordFile, PASSWORD);
	const lost = new Machine(context, cluster.folder, 'lost');
	await lost.setUp(`kepler init --set BACKUP_DIRS=${usb}`);
	await lost.run('user', 'add', 'Anna');
	await lost.run('put', passwordFile, 'Anna/note.txt');
	await lost.run('backup', 'add', 'usb', `lost:${usb}`, '--password-file', passwordFile);
	await lost.run('backup', 'run', 'usb', '--wait');
	await lost.run('stop', '--user');

	const { nas, link } = await init(context);
	const page = await open(browser, link, { allow: [ALLOW.token] });
	await press(page, 'Start the set-up');
	await follow(page, 'restore your backup');
	await page.getByRole('radio', { name: /^A disk/ }).check();
	await fill(page, { 'Folder on the disk': usb, 'Password of the backup': PASSWORD });
	const command = await page.locator('pre', { hasText: /^kepler init --user/ }).textContent();
	await nas.run(...command.replace(/^kepler /, '').split(' '));
	await press(page, 'Open the backup');
	await page.getByRole('radio', { name: /^Everything/ }).check();
	await press(page, 'Preview the restore');
	await press(page, 'Restore');
	await page.getByText(/Restored 1 file and \d+ setting/).waitFor();
	await page.getByText('add the backup again').waitFor();
	await inspect(page, 'backup-restored');
	await follow(page, 'Open the folder');
	await page.locator('[data-row="Anna/"]').waitFor();
	assert.equal(await nas.run('cat', 'Anna/note.txt'), PASSWORD);
	assert.match(await nas.run('user', 'list'), /Anna/);
	await close(page);
});
