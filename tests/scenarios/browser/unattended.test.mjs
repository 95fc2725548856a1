/** What an admin needs for a cluster that runs unattended: its problems, backups, alerts and background tasks. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createTcpServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { open, violations } from '../../harness/browser/browser.mjs';
import { BIN } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { inspect, inspectIfFull } from '../../harness/browser/inspect.mjs';
import { suite } from '../../harness/browser/suite.mjs';

const disk = mkdtempSync(join(tmpdir(), 'kepler-backup-'));
let browser, node;
suite({ nodes: 1, env: { BACKUP_DIRS: disk } }, (begun) => ({ browser, node } = begun));
after(() => rmSync(disk, { recursive: true }));

const SINCE = '2026-03-01T12:00:00.000Z';

/** Adds problems that would take a real node minutes to report. */
async function addProblems(page, added) {
	const { summary, health } = await node.json('/v1/summary');
	await page.route('**/v1/summary', (route) => route.fulfill({ json: { summary, health: { ...health, problems: [...health.problems, ...added] } } }));
}

test('the health page shows every problem with its severity, start and remedy', async () => {
	const page = await open(browser, `${node.url}/cluster/health`);
	await page.locator('[data-problem="too-few-members"]').getByText('At risk').waitFor();
	const disks = [1, 2, 3, 4, 5].map((i) => ({
		kind: 'disk', subject: `node-a:/mnt/${i}`, severity: 'degraded', since: SINCE, text: `the disk /mnt/${i} of node-a has failed`, remedy: `run \`kepler disk remove /mnt/${i}\``
	}));
	await addProblems(page, [...disks, { kind: 'of-a-later-release', subject: '', severity: 'ok', since: SINCE, text: '<b>a note</b>' }]);
	const last = page.locator('[data-problem="disk"]').nth(4);
	await last.getByText('Degraded').waitFor();
	assert.equal(await last.locator('code').textContent(), 'kepler disk remove /mnt/5');
	assert.equal(await last.getByRole('link').getAttribute('href'), '/settings/guide?problem=disk');
	assert.equal(await last.locator('time').getAttribute('datetime'), SINCE);
	assert.match(await page.locator('[data-problem="of-a-later-release"]').textContent(), /^\s*Note\s*<b>a note<\/b>\s*$/);
	await inspect(page, 'problems');
	assert.deepEqual(page.complaints, []);
});

test('an admin adds, tests and removes an alert and a heartbeat, and never sees their URLs again', async (t) => {
	const received = [];
	let refusal = 'this name is <b>reserved</b>';
	const receiver = createServer(async (request, response) => {
		received.push(`${request.url} ${await text(request)}`);
		response.writeHead(refusal ? 403 : 200, { 'Content-Type': 'text/plain' }).end(refusal);
	});
	await once(receiver.listen(0, '127.0.0.1'), 'listening');
	t.after(() => receiver.close().closeAllConnections());
	const origin = `http://127.0.0.1:${receiver.address().port}`;

	const page = await open(browser, node.url, { allow: [/status of (409|424) .*\/v1\/alerts/] });
	await page.getByRole('link', { name: 'Add an alert' }).click();
	const dialog = page.getByRole('dialog');
	const url = dialog.getByLabel('URL', { exact: true });
	const add = dialog.getByRole('button', { name: 'Add and test' });
	await url.fill(`${origin}/secret-topic`);
	await inspect(page, 'add-alert');
	await add.click();
	const row = page.locator('[data-alert]').filter({ hasText: 'has lasted 10 min' });
	await row.getByText(/The test failed: .*403.*this name is <b>reserved<\/b>/).waitFor();

	refusal = '';
	await page.getByRole('button', { name: 'Add an alert' }).click();
	await dialog.getByRole('radio', { name: /^Heartbeat/ }).check();
	await dialog.getByText('Uptime Kuma').waitFor();
	await url.fill(`${origin}/secret-topic`);
	await add.click();
	await dialog.getByRole('alert').getByText(/has this URL already/).waitFor();
	await url.fill(`${origin}/secret-monitor`);
	await add.click();
	const heartbeat = page.locator('[data-alert]').filter({ hasText: 'sent every 5 min' });
	await heartbeat.getByText('The receiver accepted the test.').waitFor();
	const { alerts } = await node.json('/v1/alerts');
	assert.deepEqual(alerts.map((alert) => [alert.heartbeat, alert.after_secs]).sort(), [[false, 600], [true, 600]]);

	const subject = await row.getAttribute('data-alert');
	await addProblems(page, [{ kind: 'alert-failing', subject, severity: 'degraded', since: SINCE, text: 'its receiver keeps failing' }]);
	await row.getByText('its receiver keeps failing').waitFor();
	assert.equal(await heartbeat.locator('[data-problem]').count(), 0);
	await inspect(page, 'alerts');
	await page.unrouteAll({ behavior: 'wait' });

	received.length = 0;
	await row.getByRole('button', { name: /^Test/ }).click();
	await row.getByText('The receiver accepted the test.').waitFor();
	assert.ok(received.some((request) => /^\/secret-topic .*test/.test(request)), received.join('\n'));
	assert.doesNotMatch(await page.content(), /secret-(topic|monitor)/);

	await openTab(page, 'Overview');
	await page.getByTestId('headline').waitFor();
	await page.getByRole('link', { name: 'Add an alert' }).waitFor({ state: 'detached' });
	await openTab(page, 'Settings');
	for (const each of [row, heartbeat]) {
		await each.getByRole('button', { name: /^Remove/ }).click();
		await dialog.getByRole('button', { name: 'Remove' }).click();
		await each.waitFor({ state: 'detached' });
	}
	assert.deepEqual(await node.json('/v1/alerts'), { alerts: [] });
	assert.deepEqual(page.complaints, []);
});

test('an admin adds an e-mail alert, whose password a server without encryption does not get', async (t) => {
	let received = '';
	const server = createTcpServer((socket) => {
		socket.write('220 ready\r\n');
		socket.on('data', (command) => {
			received += command;
			socket.write('250-mail.test\r\n250 AUTH PLAIN\r\n');
		});
	});
	await once(server.listen(0, '127.0.0.1'), 'listening');
	t.after(() => server.close());

	const page = await open(browser, `${node.url}/settings?add-alert`, { allow: [/status of 424 .*\/v1\/alerts/] });
	const dialog = page.getByRole('dialog');
	await dialog.getByRole('radio', { name: /^E-mail/ }).check();
	await dialog.getByLabel('Send to').fill('Anna <anna@home.test>');
	await dialog.getByLabel('Mail server').fill(`127.0.0.1:${server.address().port}`);
	await dialog.getByLabel('Mail password').fill('Tr0ub4dor');
	await dialog.getByText('Send from another account').click();
	await inspect(page, 'add-email-alert');
	await dialog.getByRole('button', { name: 'Add and test' }).click();
	const row = page.locator('[data-alert]').filter({ hasText: 'E-mail to anna@home.test through' });
	await row.getByText(/The test failed: .*the password was not sent/).waitFor();
	assert.match(received, /^EHLO \S+\r\n$/);
	await inspectIfFull(page, 'email-alert');
	await page.reload();
	await row.getByText('The last test failed').waitFor();

	await row.getByRole('button', { name: /^Remove/ }).click();
	await dialog.getByRole('button', { name: 'Remove' }).click();
	await row.waitFor({ state: 'detached' });
	assert.deepEqual(page.complaints, []);
});

test('Overview shows a mass deletion with the preview of its restore, and mutes its key', async () => {
	await Promise.all(Array.from({ length: 200 }, (_, n) => node.put(`photos/2019/${n}.jpg`, `${n}`)));
	const body = JSON.stringify({ name: '<b>laptop</b>', grants: ['read', 'write'].map((right) => ({ right, on: 'photos/' })) });
	const key = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	const deleted = await node.fetch('/v1/folders/photos/2019/', { method: 'DELETE', headers: { Authorization: `Bearer ${key.id}.${key.secret}` } });
	assert.equal(deleted.status, 200, await deleted.text());
	await eventually('the deletion is listed', async () => (await node.json('/v1/mass-deletions')).deletions.length > 0);

	const page = await open(browser, node.url);
	const notice = page.getByTestId('mass-deletion');
	await notice.getByText('The key <b>laptop</b> deleted 200 files in photos/2019.').waitFor();
	await inspect(page, 'mass-deletion');
	await notice.getByRole('link', { name: 'Preview the restore' }).click();
	await page.getByRole('dialog').getByText('200 files will come back').waitFor();
	await page.goBack();
	await notice.getByRole('button', { name: 'Mute this key…' }).click();
	await page.getByRole('dialog').getByRole('button', { name: 'Mute', exact: true }).click();
	await notice.waitFor({ state: 'detached' });
	await openTab(page, 'Settings');
	await page.getByRole('button', { name: /^Unmute/ }).click();
	await page.locator('[data-muted]').waitFor({ state: 'detached' });
	await openTab(page, 'Overview');
	await notice.getByRole('button', { name: 'Revoke this key…' }).click();
	await page.getByRole('dialog').getByRole('button', { name: 'Revoke', exact: true }).click();
	await notice.getByRole('button', { name: 'Revoke this key…' }).waitFor({ state: 'detached' });
	await notice.getByRole('button', { name: 'Got it' }).click();
	await notice.waitFor({ state: 'detached' });
	assert.deepEqual(page.complaints, []);
});

test('an admin sees the tasks of each node, the failing ones first', async () => {
	const page = await open(browser, node.url);
	await page.getByRole('link', { name: 'Background tasks' }).click();
	await page.locator('[data-node="node-a"] [data-task]', { hasText: /Last success: (just now|\d+ \w+ ago)/ }).first().waitFor();
	const [real] = (await node.json('/v1/tasks')).nodes;
	assert.equal(await page.locator('[data-task]').count(), real.tasks.length);

	const failing = { name: 'prune', purpose: 'deletes expired data', state: 'failing', last_error: '<b>disk full</b>', last_error_at: SINCE, failures: 7 };
	const working = { name: 'history', purpose: 'expires old versions', state: 'ok', last_success: SINCE, failures: 0 };
	const nodes = [
		{ node: 'node-a', answered: true, tasks: [working] },
		{ node: 'node-b', answered: true, tasks: [working] },
		{ node: 'node-c', answered: false, tasks: [] },
		{ node: 'node-d', answered: true, tasks: [working, failing] }
	];
	await page.route('**/v1/tasks', (route) => route.fulfill({ json: { nodes } }));
	await page.clock.install();
	await page.reload();
	const first = page.locator('[data-task]').first();
	await first.getByText('<b>disk full</b>').waitFor();
	assert.match(await first.textContent(), /failing.*Last success: none yet.*7 attempts in a row failed/s);
	await page.locator('[data-node="node-c"]').getByText('did not answer').waitFor();
	await inspect(page, 'tasks');

	// A refresh keeps a node unfolded.
	const folded = page.locator('[data-node="node-b"]');
	await folded.locator('summary').click();
	failing.failures = 8;
	await page.clock.fastForward(10_000);
	await first.getByText('8 attempts').waitFor();
	assert.ok(await folded.locator('[data-task]').first().isVisible());
	assert.deepEqual(page.complaints, []);
	// The page's clock cannot be restored for the next test.
	await page.context().close();
});

test('the overview shows the age of the last backup, and why a run failed', async () => {
	const kepler = (...words) => execFileSync(join(dirname(BIN), 'kepler'), ['--url', node.url, ...words], { cwd: disk, stdio: 'pipe' });
	const page = await open(browser, node.url);
	await page.getByText('There is no backup').waitFor();
	writeFileSync(join(disk, 'password'), 'secret');
	kepler('put', 'password');
	kepler('backup', 'add', 'usb', `node-a:${disk}/repo`, '--password-file', 'password');
	kepler('backup', 'run', 'usb', '--wait');
	rmSync(join(disk, 'repo'), { recursive: true });
	assert.throws(() => kepler('backup', 'run', 'usb', '--wait'));
	await page.reload();
	await page.getByText(/Last backup: .*(now|ago)/).waitFor();
	await page.getByText('The last run of the backup usb failed.').waitFor();
	await page.getByRole('link', { name: 'Show the backups' }).click();
	await page.locator('[data-backup="usb"]').getByText(/(now|ago), 1 file, /).waitFor();
	await page.getByText(/The last run failed: .*plugged in/).waitFor();
	assert.deepEqual([await violations(page, { coveredBy: 'owner' }), page.complaints], [[], []]);
});
