/** The UI, share links, S3 and WebDAV through nginx and Caddy in front of three nodes, and what happens when a node dies. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { ALLOW, open, signIn } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { act, row, sha, stored } from '../../harness/browser/files.mjs';
import { HOST, SETTINGS, startProxy } from '../../harness/browser/proxies.mjs';
import { suite } from '../../harness/browser/suite.mjs';

const ORIGIN = `https://${HOST}`;
const PROGRAMS = ['nginx', 'caddy'];
/** More than nginx accepts by default. */
const BYTES = randomBytes(1_200_000);
const ODD_NAME = "a b+c%é'&.bin";

for (const program of [...PROGRAMS, 'openssl', 'rclone']) demand(program);

let browser, cluster, node;
const proxies = {};
suite({ env: { CLUSTER_KEY, API_TOKEN, ...SETTINGS } }, async (begun) => {
	({ browser, cluster, node } = begun);
	for (const program of PROGRAMS) proxies[program] = await startProxy(program, cluster);
});
after(() => Promise.all(Object.values(proxies).map((proxy) => proxy.stop())));

const visit = (proxy, url) => open(browser, url, { allow: [ALLOW.token], proxy: { server: proxy.tunnel }, ignoreHTTPSErrors: true });

async function download(page) {
	const [file] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download', exact: true }).click()]);
	return sha(readFileSync(await file.path()));
}

/** Runs rclone, with the remotes `s3:` and `dav:` behind the proxy. It does not retry. */
async function rclone(proxy, ...args) {
	const run = async (env, ...args) => (await promisify(execFile)('rclone', args, { env, cwd: proxy.folder })).stdout.trim();
	const env = { PATH: process.env.PATH, HOME: proxy.folder, HTTPS_PROXY: proxy.tunnel, AWS_EC2_METADATA_DISABLED: 'true' };
	const remotes = {
		S3_TYPE: 's3',
		S3_PROVIDER: 'Other',
		S3_ENDPOINT: ORIGIN,
		S3_ACCESS_KEY_ID: 'root',
		S3_SECRET_ACCESS_KEY: API_TOKEN,
		DAV_TYPE: 'webdav',
		DAV_URL: `${ORIGIN}/dav/`,
		DAV_USER: 'root',
		DAV_PASS: (proxy.password ??= await run(env, 'obscure', API_TOKEN))
	};
	for (const [key, value] of Object.entries(remotes)) env[`RCLONE_CONFIG_${key}`] = value;
	return run(env, '-q', '--no-check-certificate', '--retries=1', '--low-level-retries=1', ...args);
}

/** How many requests for files each node has answered. */
const fileRequests = () =>
	Promise.all(
		cluster.nodes.map(async (node) => {
			const lines = (await (await node.fetch('/metrics')).text()).split('\n');
			const counters = lines.filter((line) => line.startsWith('kepler_http_requests_total') && line.includes('/v1/files/'));
			return counters.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
		})
	);

for (const program of PROGRAMS) {
	test(`the UI and a share link work through a proxy: ${program}`, async () => {
		const proxy = proxies[program];
		const name = `${program}/${ODD_NAME}`;
		await node.put(`${program}/first.txt`, 'first');
		const page = await visit(proxy, `${ORIGIN}/files/${program}`);
		await signIn(page, API_TOKEN);
		await row(page, `${program}/first.txt`).waitFor();
		await page.getByText(/via node-/).waitFor();
		// Only an event makes this row appear.
		await node.put(`${program}/second.txt`, 'second');
		await row(page, `${program}/second.txt`).waitFor();
		await page.getByTestId('file-input').setInputFiles({ name: ODD_NAME, mimeType: 'application/octet-stream', buffer: BYTES });
		await act(page, name, 'Share…');
		await page.getByRole('button', { name: 'Create link' }).click();
		const link = await page.getByTestId('link').inputValue();
		assert.ok(link.startsWith(`${ORIGIN}/share#`), link);

		const friend = await visit(proxy, link);
		assert.equal(await download(friend), sha(BYTES));

		// One ticket, used until every node has had a turn.
		const { url } = await (await node.fetch('/v1/links', { method: 'POST', body: JSON.stringify({ name }) })).json();
		const before = await fileRequests();
		const statuses = new Set();
		await eventually('every node has served the ticket', async () => {
			statuses.add(await friend.evaluate(async (url) => (await fetch(url, { method: 'HEAD', cache: 'no-store' })).status, url));
			return (await fileRequests()).every((count, index) => count > before[index]);
		});
		assert.deepEqual([...statuses], [200]);
		assert.deepEqual([...page.complaints, ...friend.complaints], []);
	});

	test(`S3 and WebDAV work through a proxy: ${program}`, async () => {
		const proxy = proxies[program];
		mkdirSync(join(proxy.folder, 'tree'));
		writeFileSync(join(proxy.folder, 'tree', ODD_NAME), BYTES);
		for (const remote of ['s3', 'dav']) {
			const folder = `${program}-${remote}`;
			await rclone(proxy, 'copy', 'tree', `${remote}:${folder}`);
			await rclone(proxy, 'check', '--download', 'tree', `${remote}:${folder}`);
			await rclone(proxy, 'moveto', `${remote}:${folder}/${ODD_NAME}`, `${remote}:${folder}/moved`);
			assert.equal(await rclone(proxy, 'lsf', `${remote}:${folder}`), 'moved');
			assert.equal(sha(await stored(node, `${folder}/moved`)), sha(BYTES));
		}
	});
}

test('when a node dies, the proxies skip it and its own page fails over without asking for the token', async () => {
	await node.put('kept/a.txt', 'kept');
	const page = await open(browser, `${node.url}/files/kept`, { allow: [ALLOW.token], fresh: true });
	await Promise.all([page.waitForResponse('**/v1/handover').then((response) => response.finished()), signIn(page, API_TOKEN)]);
	await page.getByText('via node-a').waitFor();
	await node.kill();
	for (const proxy of Object.values(proxies)) {
		for (const remote of ['s3', 'dav']) assert.equal(await rclone(proxy, 'cat', `${remote}:kept/a.txt`), 'kept');
	}
	await page.getByText(/via node-[bc]/).waitFor();
	await row(page, 'kept/a.txt').waitFor();
	assert.equal(new URL(page.url()).hash, '');
	assert.deepEqual(page.requests.filter((url) => url.includes(API_TOKEN)), []);
	assert.deepEqual(page.complaints, []);
});
