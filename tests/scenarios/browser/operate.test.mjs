/** What an operator does in a browser: caps, pauses, scrubs, forgets, lets leave. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { ALLOW, open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { suite } from '../../harness/browser/suite.mjs';

let browser, cluster;
suite(
	{ nodes: 5, env: { REPAIR_DELAY_SECS: '2', INVENTORY_INTERVAL_SECS: '3', HANDOFF_GRACE_SECS: '3', PROMISE_SECS: '20', REBALANCE_BANDWIDTH_MBPS: '40' } },
	(begun) => ({ browser, cluster } = begun)
);

const running = () => cluster.nodes.filter((n) => n.child);
const everywhere = (what, check) =>
	eventually(what, async () => {
		for (const node of running()) if (!check(await node.json('/v1/status'))) return false;
		return true;
	});

const showControls = (page) => page.getByText('Start, pause or limit repair').click();

async function repairControls(node) {
	const page = await open(browser, `${node.url}/cluster/tasks`);
	await showControls(page);
	return page;
}

test('the bandwidth cap that is set is the cap of every member', async () => {
	const [a] = cluster.nodes;
	const page = await repairControls(a);
	const input = page.getByLabel(/^Bandwidth cap/);
	const set = page.getByRole('button', { name: 'Set on every machine' });
	await page.getByText('Now 40 MB/s.').waitFor();
	for (const bad of ['0', '-3', '2000000']) {
		await input.fill(bad);
		assert.ok(await set.isDisabled(), bad);
	}
	await input.fill('73');
	await set.click();
	await page.getByText('The cap is 73 MB/s now').waitFor();
	await everywhere('every member has the cap', (status) => status.bandwidth.cap_bytes_per_second === 73_000_000);
	await page.getByText('Now 73 MB/s.').waitFor();
	await page.goto(`${a.url}/nodes/node-a`);
	await page.getByText('of at most 73 MB/s').waitFor();
	assert.deepEqual(page.complaints, []);
});

test('repair is paused and resumed everywhere, and a pause is seen', async () => {
	const [a] = cluster.nodes;
	const page = await repairControls(a);
	await page.getByRole('button', { name: 'Pause repair' }).click();
	await page.getByText('Repair is paused').waitFor();
	await everywhere('repair is paused', (status) => status.healing.paused);
	await page.goto(`${a.url}/`);
	await page.getByText(/repair is paused on node-a/).waitFor();
	await page.getByRole('button', { name: 'Resume repair' }).click();
	await everywhere("the overview's remedy works", (status) => !status.healing.paused);
	await a.repair('pause');
	await page.goto(`${a.url}/cluster/tasks`);
	await showControls(page);
	await page.getByRole('button', { name: 'Resume repair' }).click();
	await everywhere('repair goes on', (status) => !status.healing.paused);
	await page.getByRole('button', { name: 'Repair now' }).click();
	await page.getByText('Repair runs now').waitFor();
	assert.deepEqual(page.complaints, []);
});

test('a scrub that is asked for is made on every machine', async () => {
	const [a] = cluster.nodes;
	await a.put('scrub/me.bin', randomBytes(100_000), 'application/octet-stream', '?durability=all');
	const before = new Map();
	for (const node of running()) before.set(node.id, (await node.json('/v1/status')).healing.scrub.at ?? null);
	const page = await repairControls(a);
	await page.getByRole('button', { name: 'Scrub now' }).click();
	await page.getByText('Scrub started on every machine').waitFor();
	await everywhere('every member has scrubbed', ({ id, healing }) => healing.scrub.at && healing.scrub.at !== before.get(id) && healing.scrub.bad === 0);
	assert.deepEqual(page.complaints, []);
});

test('what one member refuses to do is said with its name', async () => {
	const [a] = cluster.nodes;
	const page = await repairControls(a);
	await page.route('**/v1/repair', (route) =>
		route.fulfill({ status: 202, json: { nodes: [{ node: 'node-a', accepted: true }, { node: 'node-b', accepted: false, detail: 'it did not respond: try again' }] } })
	);
	await page.getByRole('button', { name: 'Repair now' }).click();
	await page.getByText('Not on node-b: it did not respond: try again').waitFor();
	assert.deepEqual(page.complaints, []);
});

test('a member that is gone is told of calmly once everything has its copies, and is forgotten on request', async () => {
	const [a, , , , e] = cluster.nodes;
	for (let i = 0; i < 5; i += 1) await a.put(`calm/${i}.bin`, randomBytes(100_000), 'application/octet-stream', '?durability=all');
	const page = await open(browser, `${a.url}/`);
	await page.getByText('Your files are safe.').waitFor();
	await e.kill();
	await page.getByText('none is lost if 2 more machines fail').waitFor();
	await page.getByText(/node-e stopped answering .*Saving works/).waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'first-run' }), []);

	await page.getByRole('link', { name: 'node-e unreachable' }).click();
	await page.getByRole('heading', { level: 1, name: 'node-e' }).waitFor();
	const farewell = page.getByTestId('farewell');
	await farewell.getByText(/will be removed from the roster automatically in \d+ min/).waitFor();
	await farewell.getByRole('button', { name: 'Forget it now…' }).click();
	const dialog = page.getByRole('dialog', { name: 'Forget node-e?' });
	await dialog.getByText(/Data that only it holds is lost/).waitFor();
	await dialog.getByText(/can still rejoin and read all files/).waitFor();
	assert.equal(await dialog.getByRole('checkbox').count(), 0, 'data is given up only after a refusal');
	assert.deepEqual(await violations(page), []);
	await dialog.getByRole('button', { name: 'Cancel' }).click();
	assert.ok((await a.json('/v1/cluster')).roster.members.includes('node-e'), 'nothing happens without the second word');
	await farewell.getByRole('button', { name: 'Forget it now…' }).click();
	await dialog.getByRole('button', { name: 'Forget it', exact: true }).click();
	await eventually('it is off the roster', async () => !(await a.json('/v1/cluster')).roster.members.includes('node-e'));
	await page.getByText(/It is off the roster|No machine of this name is known/).waitFor();
	await page.goto(`${a.url}/cluster/health`);
	await page.getByTestId('health-word').getByText('Healthy').waitFor();
	assert.deepEqual(page.complaints, []);
});

test('a member that is alive is not forgotten, and why is said in the dialog', async () => {
	const [a, b] = cluster.nodes;
	const page = await open(browser, `${a.url}/nodes/node-b`, { allow: [ALLOW.refused] });
	const farewell = page.getByTestId('farewell');
	const link = farewell.getByRole('link', { name: 'Decommission it on its own page' });
	assert.equal(await link.getAttribute('href'), `${b.url}/nodes/node-b`);
	assert.equal(await farewell.getByRole('button').count(), 0);
	// As if this page had not heard yet that it is back.
	await page.route('**/v1/cluster', async (route) => {
		const response = await route.fetch();
		const json = await response.json();
		json.members.find((m) => m.id === 'node-b').status = 'dead';
		await route.fulfill({ response, json });
	});
	await farewell.getByRole('button', { name: 'Forget it now…' }).click();
	const dialog = page.getByRole('dialog');
	await dialog.getByRole('button', { name: 'Forget it', exact: true }).click();
	await dialog.getByRole('alert').waitFor();
	assert.match(await dialog.getByRole('alert').textContent(), /alive/);
	await dialog.getByRole('checkbox', { name: /permanently lost/ }).check();
	const forced = page.waitForResponse((response) => response.url().endsWith('/forget/node-b?lost=1'));
	await dialog.getByRole('button', { name: 'Forget it', exact: true }).click();
	assert.equal((await forced).status(), 409);
	assert.ok((await b.json('/v1/cluster')).roster.members.includes('node-b'));
	assert.deepEqual(page.complaints, []);
});

test('a node leaves after a question, is seen draining, and the page goes on with another member', async () => {
	const [a, b, c, d] = cluster.nodes;
	const files = [];
	for (let i = 0; i < 12; i += 1) {
		const bytes = randomBytes(100_000);
		await a.put(`leave/${i}.bin`, bytes);
		files.push([`leave/${i}.bin`, bytes]);
	}
	// The handoff waits until the pages have shown it.
	await a.repair('pause');
	const elsewhere = await open(browser, `${a.url}/nodes/node-d`);
	const page = await open(browser, `${d.url}/nodes/node-d`);
	const farewell = page.getByTestId('farewell');
	await farewell.getByRole('button', { name: 'Leave the cluster…' }).click();
	const dialog = page.getByRole('dialog', { name: 'Let node-d leave?' });
	await dialog.getByText(/moves its data to the \d other machines/).waitFor();
	assert.deepEqual(await violations(page), []);
	await dialog.getByRole('button', { name: 'Leave the cluster', exact: true }).click();
	for (const p of [page, elsewhere]) await p.locator('h1 [data-status="leaving"]').waitFor();
	await farewell.getByRole('progressbar', { name: 'Handed off' }).waitFor();
	await farewell.getByText(/\d+ chunks? of \d+ left to hand off/).waitFor();
	await elsewhere.getByTestId('farewell').getByText(/left to hand off|All data is handed off/).waitFor();
	await a.repair('resume');
	await d.exited;
	d.child = null;
	await elsewhere.getByText(/It has left\.|No machine of this name is known/).first().waitFor();
	await page.waitForURL((url) => [a, b, c].some((n) => url.origin === n.url));
	for (const [name, bytes] of files) {
		assert.ok(Buffer.from(await (await b.fetch(`/v1/files/${name}`)).arrayBuffer()).equals(bytes), name);
	}
	assert.equal((await a.json('/v1/cluster')).roster.members.includes('node-d'), false);
	for (const p of [page, elsewhere]) assert.deepEqual(p.complaints, []);
});
