/** Erasure coding in a browser: the scheme, the margin and a file's shards. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { showDetails } from '../../harness/browser/files.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ env: { INVENTORY_INTERVAL_SECS: '3', CHUNK_SIZE_MB: '1' } }, (begun) => ({ browser, node } = begun));

test('a coded cluster shows its scheme and margin, and a file its shards', async () => {
	const body = JSON.stringify({ redundancy: '2+1' });
	await eventually('the scheme is set', async () => (await node.fetch('/v1/cluster/redundancy', { method: 'PUT', body })).ok);
	await node.put('coded.bin', randomBytes(2 << 20));
	await eventually('both leaves are shards alone', async () => {
		const { chunks } = await node.json('/v1/stat/coded.bin');
		return chunks.slice(0, 2).every(({ coding }) => coding.shards.length === 3 && coding.copies.length === 0) && chunks[2].holders.length === 3;
	});

	const page = await open(browser, `${node.url}/file/coded.bin`);
	await showDetails(page);
	await page.getByText('every owner has its shard or copy').waitFor();
	const leaf = page.getByRole('table', { name: 'Chunks by nodes' }).getByRole('row').nth(1);
	for (const shard of ['data 0', 'data 1', 'parity 2']) await leaf.getByText(shard).waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'cluster' }), []);

	await eventually('the margin is known', async () => (await node.json('/v1/health')).margin === 1);
	await openTab(page, 'Overview');
	await page.getByRole('link', { name: 'Details' }).click();
	await page.getByText('Erasure coding 2+1. Margin: 1 disk may be lost.').waitFor();
	await openTab(page, 'Cluster');
	await page.getByText('2+1: 2 data and 1 parity shards of each large chunk').waitFor();
	await close(page);
});
