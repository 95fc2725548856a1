/** The owner's pages on two machines: backups to a disk, redundancy, disks and https. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ALLOW, open, signIn } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY, freePort } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { stored } from '../../harness/browser/files.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { confirm, fill, follow, press, startReceiver } from '../../harness/browser/owner.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, cluster, node, usb, disk;
// A node that listens only on loopback refuses to order a certificate.
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN, HTTP_BIND_ADDR: '0.0.0.0' } }, async (begun) => {
	({ browser, cluster, node } = begun);
	usb = join(cluster.folder, 'usb');
	disk = join(cluster.folder, 'disk2');
	for (const folder of [usb, disk]) mkdirSync(folder);
	// The pages are those of node-a, and the disks are on node-b.
	Object.assign(cluster.env, { BACKUP_DIRS: usb, CHUNK_DIRS: disk, KEPLER_SETTINGS_SOURCE: 'user-file' });
	await cluster.add();
	await cluster.settled();
});

async function ownerPage(path, ...allow) {
	const page = await open(browser, node.url + path, { allow: [ALLOW.token, ...allow] });
	await signIn(page, API_TOKEN);
	return page;
}

const backups = async () => (await node.json('/v1/backups')).backups;

async function chooseFolder(page, folder) {
	await page.getByRole('radio', { name: /^A disk/ }).check();
	await page.getByRole('combobox', { name: 'Machine' }).selectOption('node-b');
	await fill(page, { 'Folder on the disk': folder });
}

async function backupAction(page, name) {
	await press(page, 'Actions for usb');
	await page.getByRole('menuitem', { name }).click();
}

/** Prints the page, and returns the password on the paper. */
async function printedPassword(page) {
	await page.getByLabel('I have a copy of this sheet').check();
	await page.emulateMedia({ media: 'print' });
	const paper = await page.locator('body').innerText();
	await page.emulateMedia({ media: null });
	assert.match(paper, /^KeplerFS recovery sheet.*kepler backup restore.*restic -r.*restored$/s);
	return /Password\s+(\S+)/.exec(paper)[1];
}

test('a backup to a disk is added, changed, stopped, removed, restored by its sheet, and continued', async () => {
	await node.put('notes/plan.txt', 'first');
	const page = await ownerPage('/settings/backups?add', /status of (400|424) .*\/v1\/backup-snapshots/);
	await chooseFolder(page, join(cluster.folder, 'elsewhere'));
	await press(page, 'Check and continue');
	await page.locator('pre', { hasText: /kepler init .*BACKUP_DIRS=.*elsewhere/ }).waitFor();
	assert.equal(await page.getByTestId('backup-password').or(page.getByRole('dialog').getByRole('alert')).count(), 0);
	await chooseFolder(page, usb);
	await press(page, 'Check and continue');
	await page.getByText('This folder is on the same disk as your files').waitFor();
	assert.equal(await page.getByTestId('backup-password').count(), 0);
	await press(page, 'Use this folder anyway');
	const password = await printedPassword(page);
	await confirm(page, 'Start the backup');
	await page.getByText(/, 1 file, /).waitFor();
	await page.waitForURL('**/settings/backups');
	assert.ok(!(await page.content()).includes(password));

	// At this speed the next run lasts until it is stopped.
	await page.getByRole('button', { name: 'Back up now' }).waitFor();
	await backupAction(page, 'Change…');
	await fill(page, { Yearly: '5', 'Speed limit in MB/s': '0.07', 'Folders to leave out, one on each line': 'Films' });
	await inspect(page, 'backup-change');
	await confirm(page, 'Save');
	await page.getByText('Leaves out').waitFor();
	const [{ options }] = await backups();
	assert.deepEqual([options.keep.yearly, options.bytes_per_second], [5, 70_000]);
	await node.put('large.bin', randomBytes(8 << 20));
	await press(page, 'Back up now');
	await page.getByRole('progressbar', { name: 'Backing up' }).waitFor();
	await inspect(page, 'backups');
	await press(page, 'Stop');
	await page.getByRole('button', { name: 'Back up now' }).waitFor();

	await follow(page, 'Restore…');
	await follow(page, 'Continue on node-b');
	await page.getByRole('combobox', { name: 'Snapshot' }).waitFor();
	await inspect(page, 'backup-restore');
	await follow(page, 'Backups');
	await backupAction(page, 'Remove…');
	await confirm(page, 'Remove');

	await node.put('notes/plan.txt', 'second');
	await follow(page, 'Restore from elsewhere');
	await chooseFolder(page, usb);
	await fill(page, { 'Password of the backup': 'mistyped' });
	await press(page, 'Open the backup');
	await page.getByRole('alert').getByText(/password/).waitFor();
	await fill(page, { 'Password of the backup': password });
	await press(page, 'Open the backup');
	await page.getByRole('radio', { name: 'All files' }).check();
	await press(page, 'Preview the restore');
	await page.getByText('1 file has changed since, and will not be touched.').waitFor();
	await confirm(page, 'Back');
	await page.getByLabel('Replace files that have changed').check();
	await press(page, 'Preview the restore');
	await page.getByText('1 file will come back.').waitFor();
	assert.equal(String(await stored(node, 'notes/plan.txt')), 'second');
	await press(page, 'Restore');
	await page.getByText('Restored 1 file.').waitFor();
	assert.equal(String(await stored(node, 'notes/plan.txt')), 'first');
	await page.keyboard.press('Escape');

	await follow(page, 'Backups');
	await press(page, 'Add a backup');
	await chooseFolder(page, usb);
	await press(page, 'Check and continue');
	await press(page, 'Use this folder anyway');
	await fill(page, { 'Password of the backup': 'mistyped' });
	await press(page, 'Start the backup');
	await page.getByText(/The backup was not added: .*password/).waitFor();
	await fill(page, { 'Password of the backup': password });
	await confirm(page, 'Start the backup');
	await page.getByText(/, 2 files, /).waitFor();
	await close(page);
});

test('the redundancy changes only after its preview, and not to a scheme that needs more machines', async () => {
	const setting = async () => (await node.json('/v1/cluster/redundancy')).outlook.setting;
	const page = await ownerPage('/cluster/redundancy');
	await press(page, 'Preview 4+2 erasure coding');
	await page.getByText('This is not possible').waitFor();
	assert.ok(await page.getByRole('button', { name: 'Confirm' }).isDisabled());
	await confirm(page, 'Cancel');
	await inspect(page, 'redundancy');
	await press(page, 'Preview 2 copies');
	await page.getByRole('row', { name: 'Machines that may be lost 1 1' }).waitFor();
	await inspect(page, 'redundancy-preview');
	assert.equal(await setting(), '3');
	await confirm(page, 'Confirm');
	await page.locator('[data-setting="2"]').getByText('chosen').waitFor();
	assert.equal(await setting(), '2');
	await close(page);
});

test("another machine's disk is drained, used again, lost and replaced", async () => {
	const page = await ownerPage('/cluster/disks', ALLOW.refused);
	const row = page.locator(`[data-disk="${disk}"]`);
	const state = (word) => row.getByText(word, { exact: true }).waitFor();
	await press(page.getByRole('region', { name: 'node-b' }), 'Add a disk');
	await fill(page, { 'Its folder': '/mnt/new disk' });
	await page.getByText(`kepler init --user --set CHUNK_DIRS='${disk},/mnt/new disk'`).waitFor();
	await confirm(page, 'Done');

	assert.equal(await page.getByRole('button', { name: 'Drain…' }).count(), 1, 'a data directory cannot be drained');
	await press(row, 'Drain…');
	await confirm(page, 'Drain');
	await state('drained');
	await inspect(page, 'disks');
	await press(row, 'Use again…');
	await confirm(page, 'Use again');
	await state('in use');

	renameSync(disk, `${disk}-unplugged`);
	await follow(page, 'Overview');
	await follow(page, 'Show the disks');
	await state('missing');
	await press(row, 'Replace…');
	await press(page, 'Replace');
	await page.getByRole('alert').getByText('the folder does not exist').waitFor();
	mkdirSync(disk);
	await confirm(page, 'Replace');
	await state('in use');
	await close(page);
});

/** Starts an ACME authority that accepts any name, and returns the fields that choose it. */
async function startAuthority(context) {
	const cwd = cluster.folder;
	const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -keyout pebble.key -out pebble.pem';
	execFileSync(demand('openssl'), [...request.split(' '), '-addext', 'basicConstraints=critical,CA:FALSE', '-addext', 'subjectAltName=IP:127.0.0.1'], { cwd, stdio: 'pipe' });
	const listenAddress = `127.0.0.1:${await freePort()}`;
	writeFileSync(join(cwd, 'pebble.json'), JSON.stringify({ pebble: { listenAddress, certificate: 'pebble.pem', privateKey: 'pebble.key' } }));
	const env = { PEBBLE_VA_ALWAYS_VALID: '1', PEBBLE_VA_NOSLEEP: '1', PEBBLE_WFE_NONCEREJECT: '0' };
	const pebble = spawn(demand('pebble'), ['-config', 'pebble.json'], { cwd, env, stdio: 'ignore' });
	context.after(() => pebble.kill());
	await eventually('the authority listens', () => fetch(`http://${listenAddress}`));
	return { directory: `https://${listenAddress}/dir`, pem: readFileSync(join(cwd, 'pebble.pem'), 'utf8') };
}

test('https shows why an order failed, gets its certificate, and is turned off', async (context) => {
	const { directory, pem } = await startAuthority(context);
	const page = await ownerPage('/settings/https');
	const order = async (url) => {
		await page.getByText('More options').click();
		await fill(page, { 'Public name': 'https://home.example.org/', "URL of another authority's ACME directory": url, 'Certificates to trust there, in PEM': pem });
		await page.getByLabel('I accept the terms of service of that authority').check();
		await confirm(page, 'Order the certificate');
	};
	await press(page, 'Turn on https');
	await inspect(page, 'https-order');
	await order(`${directory}-mistyped`);
	await page.getByText(/The last order failed: .*404/).waitFor();
	await press(page, 'Change…');
	await order(directory);
	await page.getByText('valid until').waitFor();
	await inspect(page, 'https');
	await press(page, 'Turn off…');
	await confirm(page, 'Turn off');
	await page.getByText('Automatic https is off.').waitFor();
	await close(page);
});

test('dynamic DNS is set up and stopped, and its URL is not shown again', async (context) => {
	const provider = await startReceiver(context);
	const page = await ownerPage('/settings/https');
	await press(page, 'Set up…');
	await fill(page, { 'Update URL': `${provider.url}/update?token=secret-token`, 'Machines, the preferred one first': 'node-b, node-a' });
	await confirm(page, 'Save');
	await page.getByText('from node-b').waitFor();
	assert.match(provider.requests[0], /secret-token/);
	assert.doesNotMatch(await page.content(), /secret-token/);
	await press(page, 'Stop…');
	await confirm(page, 'Stop');
	await page.getByRole('button', { name: 'Set up…' }).waitFor();
	await close(page);
});
