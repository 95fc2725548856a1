/** Runs the commands that pages display, as the owner and as a member. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, BIN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { inspect, inspectIfFull } from '../../harness/browser/inspect.mjs';
import { Machine } from '../../harness/browser/machine.mjs';
import { confirm, fill, press } from '../../harness/browser/owner.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const PASSWORD = 'correct horse';
/** Starts the installed sync, as systemd would. */
const SYSTEMCTL = `#!/bin/sh
[ "$2" = restart ] || exit 0
sh -c "exec $(sed -n 's/^ExecStart=//p' ~/.config/systemd/user/$3.service)" >~/sync.log 2>&1 &
echo $! >~/sync.pid
`;

let browser, cluster, node;
const tokens = {};
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, async (begun) => {
	({ browser, cluster, node } = begun);
	for (const [name, grants] of Object.entries({ Maria: [{ right: 'admin', on: '/' }], 'Anna B': [] })) {
		const { code } = await post('users', { name, grants });
		tokens[name] = (await post('sessions', { user: name, code, password: PASSWORD })).token;
	}
});

async function post(path, body) {
	const response = await node.fetch(`/v1/${path}`, { method: 'POST', body: JSON.stringify(body) });
	assert.ok(response.ok, await response.clone().text());
	return response.json();
}

const pageOf = (name, path, ...allow) => open(browser, node.url + path, { token: tokens[name], allow });
const newHome = () => mkdtempSync(join(cluster.folder, 'laptop-'));
const textUnder = (page, name) => page.getByRole('heading', { name, exact: true }).locator('xpath=../../pre').textContent();

/** Runs a script in `home`, types the password, and returns the output. */
async function shell(home, script, path = process.env.PATH) {
	const env = { HOME: home, PATH: `${home}:${dirname(BIN)}:${path}`, AWS_EC2_METADATA_DISABLED: 'true', RESTIC_PASSWORD: PASSWORD };
	const { stdout } = await promisify(execFile)('bash', ['-ec', `exec <<<'${PASSWORD}'\n${script}`], { cwd: home, env });
	return stdout;
}

for (const name of ['Maria', 'Anna B']) {
	test(`${name} synchronizes a folder with the commands of Connect`, async () => {
		await node.fetch(`/v1/files/${name}/Documents/letter`, { method: 'PUT', body: 'hello' });
		const page = await pageOf(name, '/connect');
		await page.getByText(`kepler:${name}/`).waitFor();
		const home = newHome();
		writeFileSync(join(home, 'systemctl'), SYSTEMCTL, { mode: 0o755 });
		await shell(home, `trap 'kill $(cat sync.pid)' EXIT\n${await textUnder(page, 'Commands')}`);
		assert.equal(readFileSync(join(home, 'Documents/letter'), 'utf8'), 'hello');
		await page.getByRole('heading', { name: 'Commands' }).evaluate((heading) => heading.scrollIntoView());
		await inspectIfFull(page, `commands-sync-${name}`);
		await close(page);
	});
}

test("the owner's snippets work with a key from the Access page", async () => {
	const path = [...['aws', 'restic', 'rclone'].map((program) => dirname(demand(program))), process.env.PATH].join(':');
	const page = await pageOf('Maria', '/access');
	await press(page, 'New key');
	await fill(page, { Name: 'scripts' });
	await press(page, 'Create key');
	const [id, secret] = (await textUnder(page, 'Key for the web UI')).split('.');
	const home = newHome();
	await page.getByText('For programs and S3 apps').click();
	await shell(home, `${await textUnder(page, 'kepler')}\nkepler ls`);

	await page.goto(`${node.url}/connect`);
	await page.getByText('kepler:Maria/').waitFor();
	await page.getByText('For programs and scripts').click();
	const values = { ID: id, SECRET: secret, TOKEN: `${id}.${secret}` };
	const snippet = async (title) => (await textUnder(page, title)).replace(/\b(ID|SECRET|TOKEN)\b/g, (word) => values[word]);
	await page.getByText('Ready to paste').evaluate((intro) => intro.scrollIntoView({ block: 'center' }));
	await inspect(page, 'commands-snippets');
	writeFileSync(join(home, 'photo.jpg'), 'a photo');
	writeFileSync(join(home, '.curlrc'), 'fail');
	for (const title of ['curl', 'kepler', 'S3 clients']) await shell(home, await snippet(title), path);
	assert.match(await shell(home, `python3 <<'END'\n${await snippet('Python')}\nEND`), /hello/);
	assert.match(await shell(home, `exec 3< <(exec ${await snippet('Live events')} --include); head -n 1 <&3; kill $!`), /200/);
	demand('fusermount3');
	assert.equal(await shell(home, `${await snippet('A drive for programs')}\ntrap 'fusermount3 -u ~/kepler' EXIT\ncat ~/kepler/notes/hello.txt`), 'hello');
	assert.equal(await page.locator('.list pre').count(), 6, 'a snippet was not run');
	await close(page);
});

test('neither a backup that has not run nor an alert that fails is a finished step', async () => {
	await post('alerts', { url: `${node.url}/v1/nothing` });
	const page = await pageOf('Maria', '/settings/setup?step=alert', /status of 424 .*\/v1\/alerts/);
	await page.getByRole('button', { name: /^Test Alert/ }).click();
	await page.getByText('The test failed').waitFor();
	await page.reload();
	await page.getByRole('button', { name: /^Test Alert/ }).waitFor();
	await inspectIfFull(page, 'commands-alert');
	await post('backups', { name: 'usb', target: `node-a:${cluster.folder}/absent`, secrets: { password: PASSWORD } });
	await page.goto(`${node.url}/settings/setup?step=end`);
	assert.match(await page.getByText('Left for later').textContent(), /Backup, Alert\./);
	await close(page);
});

test('the only admin is warned before she removes or demotes herself', async () => {
	await post('users', { name: 'Invited', grants: [{ right: 'admin', on: '/' }] });
	const page = await pageOf('Maria', '/people');
	const dialog = page.getByRole('dialog');
	async function choose(name, action) {
		await press(page, `Actions for ${name}`);
		await page.getByRole('menuitem', { name: action }).click();
	}
	await choose('Invited', 'Remove…');
	assert.doesNotMatch(await dialog.textContent(), /only administrator/);
	await confirm(page, 'Cancel');
	await choose('Maria', 'Remove…');
	assert.match(await dialog.textContent(), /You are the only administrator/);
	await inspectIfFull(page, 'commands-remove');
	await confirm(page, 'Cancel');
	await choose('Maria', 'Permissions…');
	await page.getByLabel(/^Administrator/).uncheck();
	assert.match(await dialog.textContent(), /You are the only administrator/);
	await inspectIfFull(page, 'commands-demote');
	await close(page);
});

test('each machine is shown its own way to add a disk', async (context) => {
	const attic = new Machine(context, cluster.folder, 'attic');
	await attic.setUp(`kepler join ${(await post('invitations', {})).invitation}`);
	const disk = join(attic.home, "Ben's disk");
	mkdirSync(disk);
	const page = await pageOf('Maria', '/cluster/disks', /\/v1\/disks\/attic/);
	async function instruction(machine, expected) {
		await press(page.getByRole('region', { name: machine }), 'Add a disk');
		await fill(page, { 'Its folder': disk });
		const text = await page.locator('pre', { hasText: expected }).textContent();
		await inspectIfFull(page, `commands-disk-${machine}`);
		await confirm(page, 'Done');
		return text;
	}
	assert.equal(await instruction('node-a', /^CHUNK_DIRS/), `CHUNK_DIRS: "${disk}"`);
	await shell(attic.home, await instruction('attic', /^kepler/));
	await page.getByRole('heading', { name: `${disk} in use` }).waitFor();
	await close(page);
});
