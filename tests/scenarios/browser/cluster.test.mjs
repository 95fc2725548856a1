/** A cluster in a browser: a join, where chunks are, and healing. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { showDetails } from '../../harness/browser/files.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, cluster, node;
suite(
	{ env: { REPAIR_DELAY_SECS: '2', INVENTORY_INTERVAL_SECS: '5', HANDOFF_GRACE_SECS: '5', PROMISE_SECS: '20', CHUNK_SIZE_MB: '1' } },
	(begun) => ({ browser, cluster, node } = begun)
);

/** Runs in a page. A chunk is drawn on its way only briefly, so this keeps the first one. */
function recordFlight() {
	new MutationObserver(() => {
		const path = document.querySelector('path.flight');
		if (path) globalThis.flight ??= { moves: getComputedStyle(path).animationName, d: path.getAttribute('d') };
	}).observe(document.body, { subtree: true, childList: true });
}

test('a fourth node is seen joining and taking its share, without motion where that is not wanted', async () => {
	for (let i = 0; i < 16; i += 1) await node.put(`flights/${i}.bin`, randomBytes(100_000), 'application/octet-stream', '?durability=all');
	const page = await open(browser, `${node.url}/cluster`, { reducedMotion: 'no-preference' });
	const still = await open(browser, `${node.url}/cluster`, { reducedMotion: 'reduce' });
	for (const p of [page, still]) {
		await p.locator('[data-member="node-c"]').waitFor();
		await p.evaluate(recordFlight);
	}
	await node.repair('pause');
	await cluster.add();
	await cluster.settled();
	for (const p of [page, still]) await p.locator('[data-member="node-d"] [data-status="alive"]').waitFor();
	await node.repair('resume');
	const [{ moves, d }, calm] = await Promise.all([page, still].map((p) => eventually('a chunk is on its way', () => p.evaluate(() => globalThis.flight))));
	await close(still);
	const told = (await node.json('/v1/recent?all=1')).events.filter(({ event }) => event.type === 'moved');
	assert.ok(told.length > 0 && told.every(({ event }) => event.to === 'node-d' || event.from !== event.to), JSON.stringify(told));
	assert.match(moves, /fly/);
	assert.equal(calm.moves, 'none');
	// From one piece of the ring to another, through its middle.
	assert.match(d, /^M-?[\d.]+ -?[\d.]+ ?[QC]/);
	assert.equal(await page.locator('path.piece').count(), 4);
	await page.emulateMedia({ reducedMotion: 'reduce' });
	await eventually('nothing is under way', async () => (await node.json('/v1/health')).moving === 0);
	await eventually('the picture is at rest', async () => (await page.locator('path.flight').count()) === 0);
	await eventually('it has its share', async () => {
		const text = await page.locator('[data-member="node-d"]').textContent();
		return Number(/([\d.]+) %/.exec(text ?? '')?.[1]) > 10;
	});
	await page.locator('[data-member="node-d"]').getByRole('link').click();
	await page.getByRole('heading', { level: 1, name: 'node-d' }).waitFor();
	assert.deepEqual(page.complaints, []);
});

test('if a node were down, the map says who would own each chunk instead, as the node itself says', async () => {
	await node.put('where/four.bin', randomBytes(3_200_000));
	const page = await open(browser, `${node.url}/file/where/four.bin`);
	await showDetails(page);
	const map = page.getByRole('table', { name: 'Chunks by nodes' });
	await page.getByText('every owner has every chunk').waitFor();
	const [{ owners }] = (await node.json('/v1/locate/where/four.bin')).chunks;
	for (const down of owners.slice(0, 2)) {
		const { chunks } = await node.json(`/v1/locate/where/four.bin?if_down=${down}`);
		const heirs = chunks.map((c) => c.owners_if_down.filter((id) => !c.owners.includes(id)));
		const owned = chunks.filter((c) => c.owners.includes(down)).length;
		assert.ok(owned > 0 && chunks.length === 5, 'four leaves and the manifest');
		await page.getByLabel('If this node were down').selectOption(down);
		await eventually('each chunk of it has an heir', async () => (await map.getByTitle(`if ${down} were down`).count()) === owned);
		assert.equal(await map.getByTitle(`${down} is assumed to be down`).count(), owned);
		for (const [i, ids] of heirs.entries()) {
			const row = map.getByRole('row').nth(i + 1);
			assert.equal(await row.getByText('would own').count(), ids.length, `chunk ${i}`);
			for (const id of ids) assert.equal(await row.getByTitle(`${id} would own it if ${down} were down`).count(), 1);
		}
	}
	assert.deepEqual(await violations(page), []);
	await page.getByLabel('If this node were down').selectOption('none');
	await eventually('all is as it is', async () => (await map.getByText(/would own|if down/).count()) === 0);
	await close(page);
});

test('a cluster that lost a node heals to zero in sight', async () => {
	const [a, , , d] = cluster.nodes;
	// The former owners of older chunks may still have surplus copies.
	for (let i = 0; i < 12; i += 1) await a.put(`heal/${i}.bin`, randomBytes(100_000), 'application/octet-stream', '?durability=all');
	const file = await open(browser, `${a.url}/file/heal/0.bin`);
	await showDetails(file);
	const page = await open(browser, `${a.url}/activity`);
	// What the fourth node takes as its share is no repair.
	await eventually('nothing is under way', async () => {
		const { under_replicated, moving } = await a.json('/v1/health');
		return under_replicated + moving === 0;
	});
	await page.getByRole('img', { name: /Pieces short of a copy: lacking 0 now/ }).waitFor();
	await a.repair('pause');
	await d.kill();
	await page.getByTestId('log').getByText('node-d is down').waitFor();
	await page.getByRole('img', { name: /Pieces short of a copy: lacking [1-9]/ }).waitFor();
	await a.repair('resume');
	await page.getByRole('img', { name: /Pieces short of a copy: lacking 0 now, moving 0 now/ }).waitFor();
	await page.getByTestId('log').getByText(/^Copied [1-9]/).first().waitFor();
	// Also where a share was still being handed over when the node died, and nothing lacked for a moment.
	await eventually('every chunk has three copies again', async () => {
		for (let i = 0; i < 12; i += 1) {
			const lacking = (await a.json(`/v1/stat/heal/${i}.bin`)).chunks.find((chunk) => chunk.holders.length < 3);
			if (lacking) return false;
		}
		const health = await a.json('/v1/health');
		return health.under_replicated + health.moving + health.missing === 0;
	});
	await file.getByText('every owner has every chunk').waitFor();
	assert.deepEqual(file.complaints, []);
	assert.deepEqual(page.complaints, []);
});
