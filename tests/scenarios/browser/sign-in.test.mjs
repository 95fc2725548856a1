/** A node that asks for a token. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ALLOW, leave, nextPaint, open as openPage, signIn, violations } from '../../harness/browser/browser.mjs';
import { CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { film } from '../../harness/browser/media.mjs';
import { sky } from '../../harness/browser/pictures.mjs';
import { suite } from '../../harness/browser/suite.mjs';

const TOKEN = 'a-token-of-thirty-two-characters';
/** Every page is asked for its token first. */
const open = (browser, url, options = {}) => openPage(browser, url, { allow: [ALLOW.token], ...options });
let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN: TOKEN } }, (begun) => ({ browser, node } = begun));

test('a film is sought in by ranges where a token is needed, and goes on when its address has expired', async () => {
	const page = await open(browser, `${node.url}/files/`);
	await signIn(page, TOKEN);
	const bytes = await film(page);
	await node.put('media/noise.webm', bytes, 'video/webm');
	const ranges = [];
	page.on('response', (response) => {
		if (response.url().includes('noise.webm?')) ranges.push([response.status(), response.headers()['content-range'] ?? '', response.url()]);
	});
	await page.goto(`${node.url}/file/media/noise.webm`);
	const video = page.locator('video');
	await eventually('its length is known', () => video.evaluate((v) => v.readyState >= 1 && Math.abs(v.duration - 24) < 0.5));
	const seek = (to) =>
		video.evaluate(
			(v, to) => new Promise((resolve, reject) => {
				v.addEventListener('seeked', () => resolve(v.currentTime), { once: true });
				v.addEventListener('error', () => reject(new Error(v.error?.message)), { once: true });
				v.currentTime = to;
			}),
			to
		);
	assert.ok(Math.abs((await seek(20)) - 20) < 0.2);
	const starts = ranges.filter(([status]) => status === 206).map(([, range]) => Number(/bytes (\d+)/.exec(range)?.[1]));
	assert.ok(starts.some((start) => start > bytes.length / 2), `no range from the second half: ${JSON.stringify(ranges)}`);
	await eventually('a frame of there is shown', () => video.evaluate((v) => v.readyState >= 2 && v.videoWidth === 320));
	// The page looks at the file's state again and again; the film stays where it is.
	await video.evaluate((v) => void (v.mine = true));
	for (let i = 0; i < 2; i += 1) await page.waitForResponse('**/v1/stat/**');
	await nextPaint(page);
	assert.deepEqual(await video.evaluate((v) => [v.mine, Math.round(v.currentTime)]), [true, 20]);

	// What a player says when its address is refused. (Whether it asks again for what it has read once is its own affair.)
	const first = await video.getAttribute('src');
	assert.ok(Math.abs((await seek(10)) - 10) < 0.2);
	// An address says in which second it ends: two of one second are one.
	const second = Math.floor(Date.now() / 1000);
	await eventually('the next second has begun', () => Math.floor(Date.now() / 1000) > second);
	await video.evaluate((v) => void v.dispatchEvent(new Event('error')));
	await eventually('another address is asked for', async () => (await video.getAttribute('src')) !== first);
	await eventually('it is where it was sent', () => video.evaluate((v) => Math.abs(v.currentTime - 10) < 0.5 && v.readyState >= 2));

	// The address opens this file for reading and nothing else; without it there is nothing.
	const bare = (path, options) => fetch(node.url + path, options).then((r) => r.status);
	const address = await video.getAttribute('src');
	assert.equal(await bare(address, { headers: { Range: 'bytes=0-9' } }), 206);
	assert.equal(await bare(address, { method: 'DELETE' }), 401);
	assert.equal(await bare(address.replace('noise.webm', 'other.webm')), 401);
	assert.equal(await bare('/v1/files/media/noise.webm'), 401);
	assert.deepEqual(await page.context().cookies(), []);
	assert.deepEqual(page.complaints, []);
	await leave(page);
});

test('a film that is playing continues where it was when the node refuses its ticket', async () => {
	const page = await open(browser, `${node.url}/files/films`);
	await signIn(page, TOKEN);
	const bytes = await film(page);
	await node.put('films/long.webm', bytes, 'video/webm');
	let tickets = 0;
	page.on('request', (request) => (tickets += Number(request.url().endsWith('/v1/links'))));
	// The first ticket lasts for the first half.
	const half = bytes.length >> 1;
	await page.route('**/v1/files/films/long.webm?*', (route) => {
		if (tickets > 1) return route.continue();
		const start = Number(/\d+/.exec(route.request().headers().range)[0]);
		if (start > half) return route.fulfill({ status: 401 });
		// Read-ahead stalls, so that the seek is the first request to be refused.
		if (start === half) return;
		const headers = { 'Accept-Ranges': 'bytes', 'Content-Range': `bytes ${start}-${half - 1}/${bytes.length}` };
		return route.fulfill({ status: 206, contentType: 'video/webm', headers, body: bytes.subarray(start, half) });
	});
	await page.getByRole('link', { name: 'long.webm' }).click();
	const video = page.locator('video');
	await eventually('it plays', () => video.evaluate((v) => v.currentTime > 0.1));
	await video.evaluate((v) => {
		v.addEventListener('emptied', () => {
			// On a busy page, playback has already begun when this event is delivered.
			v.addEventListener('loadedmetadata', () => (v.currentTime = 0.04), { capture: true });
			v.addEventListener('playing', () => (v.resumedAt ??= v.currentTime));
		});
		v.currentTime = 18;
	});
	const resumedAt = await eventually('it plays again', () => video.evaluate((v) => v.resumedAt));
	assert.ok(resumedAt > 17, `it continued at second ${resumedAt}`);
	assert.deepEqual(page.complaints, []);
});

test('the guide opens at the section for an alert, and is searched, without a sign-in or a call of the API', async () => {
	const page = await openPage(browser, `${node.url}/settings/guide?problem=full`, { viewport: { width: 1280, height: 400 } });
	const isInView = (name) => page.getByRole('heading', { name, exact: true }).evaluate((heading) => scrollY > 0 && heading.getBoundingClientRect().top >= 0 && heading.getBoundingClientRect().top < innerHeight);
	await eventually('the section is in view', () => isInView('Free space'));
	assert.equal(page.url(), `${node.url}/settings/guide/disks#free-space`);
	await page.getByLabel('Search the guide').fill('stored as chunks');
	await page.getByRole('link', { name: 'How KeplerFS works › Files are stored as chunks' }).click();
	await page.getByRole('heading', { level: 1, name: 'How KeplerFS works' }).waitFor();
	await eventually('the result is in view', () => isInView('Files are stored as chunks'));
	await inspect(page, 'guide');
	await page.getByRole('link', { name: 'KeplerFS guide' }).click();
	await page.getByRole('link', { name: 'Use the web UI' }).click();
	await eventually('the picture is drawn', () => page.locator('picture img').first().evaluate((img) => img.naturalWidth > 0));
	assert.deepEqual(page.requests.filter((url) => url.includes('/v1/')), []);
	assert.deepEqual(page.complaints, []);
});

test('a wrong token is refused, the right one lets in to everything, and signing out ends it', async () => {
	const bytes = randomBytes(5 << 20);
	await node.put('a.bin', bytes);
	await node.put('sky.png', sky(), 'image/png');
	const page = await open(browser, `${node.url}/files/`);
	await page.getByTestId('sign-in').waitFor();
	assert.deepEqual(await violations(page, { bothThemes: true }), []);
	await page.getByRole('button', { name: 'Use a key or token' }).click();
	await page.getByLabel('Token').fill('a-wrong-token-of-some-length');
	await page.keyboard.press('Enter');
	await page.getByRole('alert').getByText('This token is wrong').waitFor();
	assert.deepEqual(await violations(page), []);
	await page.getByLabel('Token').fill(TOKEN);
	await page.keyboard.press('Enter');
	await page.locator('[data-row="a.bin"]').waitFor();
	await page.getByText('via node-a').waitFor();

	// Events, uploads, previews and downloads carry the token too.
	await node.put('event.txt', 'event');
	await page.locator('[data-row="event.txt"]').waitFor();
	await page.getByTestId('file-input').setInputFiles({ name: 'up.txt', mimeType: 'text/plain', buffer: Buffer.from('up') });
	await page.locator('[data-row="up.txt"]').waitFor();
	await page.goto(`${node.url}/file/sky.png`);
	await eventually('the picture is drawn', () => page.locator('main img').evaluate((img) => img.naturalWidth === 720));
	await page.goto(`${node.url}/file/a.bin`);
	const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download', exact: true }).click()]);
	assert.ok(readFileSync(await download.path()).equals(bytes));
	// An earlier version too, by an address that opens it alone.
	await node.put('a.bin', 'new');
	const earlier = page.locator('[data-state="earlier"]').getByRole('button', { name: /^Download/ });
	const [again] = await Promise.all([page.waitForEvent('download'), earlier.click()]);
	assert.ok(readFileSync(await again.path()).equals(bytes));
	for (const url of page.requests) assert.ok(!url.includes(TOKEN), 'the token is in an address');
	assert.equal(await page.evaluate(() => JSON.stringify(localStorage).includes('token-of')), false);

	await page.goto(`${node.url}/settings`);
	await page.getByRole('button', { name: 'Sign out' }).click();
	await page.getByTestId('sign-in').waitFor();
	await page.reload();
	await page.getByTestId('sign-in').waitFor();
	assert.deepEqual(page.complaints, []);
});

test('a link that is opened in a new tab needs no token again, and signing out ends it in every tab', async () => {
	await node.put('tabs/deep/a.txt', 'a', 'text/plain');
	const page = await open(browser, `${node.url}/files/tabs`, { fresh: true });
	await signIn(page, TOKEN);
	const [tab] = await Promise.all([
		page.context().waitForEvent('page'),
		page.getByRole('link', { name: 'deep', exact: true }).click({ modifiers: ['ControlOrMeta'] })
	]);
	await tab.locator('[data-row="tabs/deep/a.txt"]').waitFor();
	assert.equal(await tab.getByTestId('sign-in').count(), 0);
	assert.equal(await tab.evaluate(() => Object.keys(localStorage).filter((key) => localStorage[key].includes('a-token')).length), 0);

	await tab.goto(`${node.url}/settings`);
	await tab.getByRole('button', { name: 'Sign out' }).click();
	await tab.getByTestId('sign-in').waitFor();
	await page.getByTestId('sign-in').waitFor();
	assert.equal(await page.evaluate(() => sessionStorage.getItem('kepler.token')), null);
	await page.context().close();
});
