/** What happened, in a browser: the hour before it was opened, what every member saw, filters. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { nextPaint, open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, cluster;
suite({ env: { REPAIR_DELAY_SECS: '600' } }, (begun) => ({ browser, cluster } = begun));

const log = (page) => page.getByTestId('log');
const topics = (page) => log(page).locator('.entry').evaluateAll((all) => [...new Set(all.map((e) => e.dataset.topic))].sort());
/** Points of the first line of a graph. */
const points = (page, name) =>
	page.getByRole('region', { name }).locator('path.line').first().getAttribute('d').then((d) => (d.match(/[ML]/g) ?? []).length);
/** The page has asked the members once more what happened, and shows it. */
async function toldAgain(page) {
	const request = await page.waitForRequest('**/v1/recent?**');
	await (await request.response()).finished();
	await nextPaint(page);
}

test('whoever opens the page later sees what was measured and what happened, of all members', async () => {
	const [a, b, c] = cluster.nodes;
	await a.put('past/a.bin', randomBytes(1 << 20));
	await b.put('past/b.bin', randomBytes(1 << 20));
	await c.put('past/c.bin', randomBytes(1000));
	await eventually('there is something to draw', async () => {
		const { samples } = await a.json('/v1/recent');
		return samples.length >= 2 && samples.some((s) => s.received > 0);
	});
	await c.kill();
	await eventually('it is seen dead', async () => (await a.json('/v1/recent')).events.some(({ event }) => event.type === 'member' && event.node === 'node-c' && event.status === 'dead'));
	await eventually('both have seen it', async () => (await b.json('/v1/recent')).events.some(({ event }) => event.type === 'member' && event.node === 'node-c' && event.status === 'dead'));

	const page = await open(browser, `${a.url}/settings`);
	// It cannot measure anything itself: what it draws was there before it.
	await page.route('**/metrics', (route) => route.abort());
	await page.goto(`${a.url}/activity`);
	await log(page).getByText('Saved past/a.bin').waitFor();
	await log(page).getByText('Saved past/b.bin').waitFor();
	await eventually('the graphs begin before the page', async () => (await points(page, 'Traffic')) >= 2);
	// A mebibyte in samples of at least ten seconds.
	const label = await page.getByRole('img', { name: /^Traffic/ }).getAttribute('aria-label');
	const most = Number(/at most ([\d.]+) KiB\/s/.exec(label)?.[1]);
	assert.ok(most > 0 && most < 110, label);
	// What all have seen is told once; what the dead one saw is missing, and that is said.
	assert.equal(await log(page).getByText('node-c is down').count(), 1);
	await page.getByText('What node-c saw is missing: it does not answer.').waitFor();
	await log(page).getByText('Saved past/c.bin').waitFor();
	assert.deepEqual(await violations(page), []);

	await page.unrouteAll({ behavior: 'wait' });
	// A reload forgets nothing and doubles nothing, and what others do comes without one.
	await page.reload();
	await log(page).getByText('Saved past/b.bin').waitFor();
	await b.put('past/later.bin', randomBytes(1000));
	await log(page).getByText('Saved past/later.bin').waitFor();
	await a.put('past/own.bin', randomBytes(1000));
	await log(page).getByText('Saved past/own.bin').waitFor();
	await toldAgain(page);
	for (const text of ['Saved past/a.bin', 'Saved past/own.bin', 'Saved past/later.bin', 'node-c is down']) {
		assert.equal(await log(page).getByText(text, { exact: true }).count(), 1, text);
	}
	await close(page);
	c.start();
	await cluster.settled();
});

test('the log is filtered by topic and by words, held, and cleared', async () => {
	const [a, , c] = cluster.nodes;
	const page = await open(browser, `${a.url}/activity`);
	await log(page).getByText('node-c is down').waitFor();
	await a.put('filter/one.txt', '1');
	await log(page).getByText('Saved filter/one.txt').waitFor();
	const all = await topics(page);
	assert.ok(all.includes('membership') && all.includes('writes'), String(all));
	const chip = (name) => page.getByRole('group', { name: 'What to show' }).getByRole('button', { name });

	await chip('Machines').click();
	assert.equal(await chip('Machines').getAttribute('aria-pressed'), 'false');
	assert.deepEqual(await topics(page), all.filter((t) => t !== 'membership'));
	await chip('Machines').click();
	await chip('Files').click();
	assert.equal((await topics(page)).includes('writes'), false);
	await chip('Files').click();
	assert.deepEqual(await topics(page), all);

	const search = page.getByLabel('Search the log');
	await search.fill('FILTER/ONE');
	await eventually('one is left', async () => (await log(page).locator('.entry').count()) === 1);
	await search.fill('no such thing');
	await page.getByText('Nothing to show').waitFor();
	assert.deepEqual(await violations(page, { coveredBy: 'activity' }), []);
	await search.fill('');

	await page.getByRole('button', { name: 'Hold' }).click();
	await a.put('filter/two.txt', '2');
	await page.getByRole('button', { name: /^Go on \([1-9]\d* new\)$/ }).waitFor();
	assert.equal(await log(page).getByText('Saved filter/two.txt').count(), 0);
	await page.getByRole('button', { name: /^Go on/ }).click();
	await log(page).getByText('Saved filter/two.txt').waitFor();
	await page.getByRole('button', { name: 'Clear' }).click();
	await page.getByText('Nothing to show').waitFor();
	await toldAgain(page);
	assert.equal(await log(page).getByText('Saved filter/two.txt').count(), 0, 'what was cleared stays away');
	assert.ok(c.child);
	await close(page);
});
