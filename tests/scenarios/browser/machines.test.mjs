/** Adding a machine from the cluster page, and the links that the page shows. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { open, violations } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { Machine } from '../../harness/browser/machine.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, cluster, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, cluster, node } = begun));

async function clusterPage(token) {
	const page = await open(browser, `${node.url}/cluster`, { token });
	await page.locator('[data-member="node-a"]').waitFor();
	return page;
}

test('a key that is no admin is not offered to add a machine', async () => {
	const body = JSON.stringify({ name: 'reader', grants: [{ right: 'read', on: '/' }] });
	const key = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	const page = await clusterPage(`${key.id}.${key.secret}`);
	assert.equal(await page.getByRole('button', { name: 'Add a machine' }).count(), 0);
	await close(page);
});

test('the command that the dialog shows adds a machine, and its link appears', async (context) => {
	const page = await clusterPage(API_TOKEN);
	await page.getByRole('button', { name: 'Add a machine' }).click();
	const dialog = page.getByRole('dialog');
	await dialog.getByRole('button', { name: 'Create invitation' }).click();
	const command = await dialog.locator('pre').textContent();
	await dialog.getByText('Works at home only').waitFor();
	await dialog.getByText('Use a container instead').click();
	await dialog.getByLabel('Name of the new machine').fill('node-a');
	await dialog.getByText('A machine is already named node-a.').waitFor();
	await dialog.getByLabel('Name of the new machine').fill('Attic');
	const compose = await dialog.locator('pre', { hasText: 'NODE_ID: "attic"' }).textContent();
	assert.ok(compose.includes(`INVITATION: "${command.split(' ').at(-1)}"`), compose);
	assert.deepEqual(await violations(page), []);
	await dialog.getByRole('button', { name: 'Done' }).click();

	await new Machine(context, cluster.folder, 'attic').setUp(command);

	const link = page.locator('[data-link="attic"]');
	await eventually(
		'the link is measured',
		async () => {
			await node.put('large.bin', randomBytes(9 << 20), undefined, '?durability=all');
			return /direct\s*[\d.,]+ ms\s*[\d.,]+ Mbit\/s/.test(await link.textContent());
		}
	);
	assert.deepEqual(await violations(page), []);
	await close(page);
});
