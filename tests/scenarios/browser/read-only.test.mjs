/** What a member sees while one of two machines is off. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALLOW, open, violations } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, cluster, node;
suite({ nodes: 2, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, cluster, node } = begun));

const post = async (path, body) => (await node.fetch(path, { method: 'POST', body: JSON.stringify(body) })).json();

test('a folder says that the store is read-only until the second machine is back', async () => {
	const { code } = await post('/v1/users', { name: 'anna', grants: [] });
	const { token } = await post('/v1/sessions', { user: 'anna', password: 'correct horse', device: 'laptop', code });
	await node.put('anna/notes.txt', Buffer.from('saved'));
	const page = await open(browser, `${node.url}/files/anna`, { token });
	const file = page.locator('[data-row]').getByRole('link', { name: 'notes.txt', exact: true });
	const notice = page.getByTestId('read-only');
	await file.waitFor();
	assert.equal(await notice.count(), 0);

	await cluster.nodes[1].kill();
	await notice.waitFor();
	await page.reload();
	await notice.waitFor();
	await file.waitFor();
	assert.deepEqual(await violations(page), []);

	cluster.nodes[1].start();
	await notice.waitFor({ state: 'detached' });
	await close(page);
});

test('a password signs in to read while the second machine is off', async () => {
	await cluster.nodes[1].kill();
	const page = await open(browser, `${node.url}/files/anna`, { allow: [ALLOW.token], fresh: true });
	await page.getByLabel('Name').fill('anna');
	await page.getByLabel('Password').fill('correct horse');
	await page.getByRole('button', { name: 'Sign in', exact: true }).click();
	await page.getByTestId('temporary-sign-in').waitFor();
	await page.locator('[data-row]').getByRole('link', { name: 'notes.txt', exact: true }).click();
	await page.getByText('saved', { exact: true }).waitFor();
	await close(page);
});
