/** How it looks and behaves on every screen: accessibility, widths, policy, weight, many members. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { elementsAdded, nextPaint, open, violations } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { showDetails } from '../../harness/browser/files.mjs';
import { FULL } from '../../harness/browser/full.mjs';
import { pictures } from '../../harness/browser/pictures.mjs';
import { suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 2 }, async (begun) => {
	({ browser, node } = begun);
	await pictures(node);
	await node.put('backups/2026-03-01.tar.zst', Buffer.alloc(4_500_000), 'application/zstd');
});

/** No two neighbours are recognised by the same thing. */
const SCREENS = {
	overview: ['/', (page) => page.getByTestId('headline').waitFor()],
	health: ['/cluster/health', (page) => page.getByTestId('health-word').waitFor()],
	files: ['/files/', (page) => page.locator('[data-row]').first().waitFor()],
	file: ['/file/photos/2026/transit.png', (page) => page.locator('main img').waitFor()],
	folder: ['/files/photos/2026', (page) => page.locator('[data-row]').first().waitFor()],
	large: ['/file/backups/2026-03-01.tar.zst', (page) => showDetails(page).then(() => page.getByTestId('chunk-summary').waitFor())],
	empty: ['/files/nothing/here', (page) => page.getByTestId('empty').waitFor()],
	text: ['/file/notes/kepler.md', (page) => page.getByRole('heading', { name: 'Laws' }).waitFor()],
	missing: ['/file/none', (page) => page.getByText('File not found').waitFor()],
	node: ['/nodes/node-a', (page) => page.getByRole('heading', { name: 'Storage' }).waitFor()],
	cluster: ['/cluster', (page) => page.locator('[data-member]').first().waitFor()],
	other: ['/nodes/node-b', (page) => page.getByRole('heading', { name: 'Storage' }).waitFor()],
	activity: ['/activity', (page) => page.getByText('Copies to deliver').waitFor()],
	access: ['/access', (page) => page.locator('[data-testid=no-keys], [data-key]').first().waitFor()],
	connect: ['/connect', (page) => page.getByText('For programs and scripts').waitFor()],
	account: ['/account', (page) => page.getByRole('heading', { name: 'Sign-in' }).waitFor()],
	links: ['/links', (page) => page.getByRole('heading', { name: 'Shared links' }).waitFor()],
	settings: ['/settings', (page) => page.getByText('Theme').waitFor()],
	unknown: ['/cluster/none', (page) => page.getByText('There is no such page').waitFor()]
};

/** The test files that check the accessibility of the same screens, mostly with more on them. */
const COVERED_BY = { health: 'unattended', folder: 'everyday', large: 'cluster', text: 'everyday', missing: 'versions', cluster: 'machines', other: 'look', activity: 'activity', settings: 'unattended', account: 'unattended', links: 'file-list' };

/** Goes there as by a link of the page's own, which is not loaded again. */
async function visit(page, path, there) {
	await page.evaluate((path) => {
		const link = document.body.appendChild(Object.assign(document.createElement('a'), { href: path }));
		link.click();
		link.remove();
	}, path);
	await page.waitForURL(node.url + path);
	await there(page);
}

/** What is too wide, torn apart or lost in a window of this width. */
async function misfits(page, width) {
	await page.setViewportSize({ width, height: 1080 });
	// What is drawn to its size learns of it after a frame.
	await nextPaint(page);
	const { over, right, left, longest } = await page.evaluate(() => {
		const main = document.querySelector('.page').getBoundingClientRect();
		const rail = document.querySelector('main').getBoundingClientRect();
		return {
			over: document.documentElement.scrollWidth - innerWidth,
			left: main.left - rail.left,
			right: rail.right - main.right,
			// Lines that nobody can follow with the eye.
			longest: Math.max(0, ...[...document.querySelectorAll('main p')].filter((p) => p.textContent.length > 120).map((p) => p.getBoundingClientRect().width))
		};
	});
	return [
		over > 0 && `${over} pixels too wide at ${width}`,
		Math.abs(left - right) > 1 && `not in the middle at ${width}: ${left} and ${right}`,
		longest > 1100 && `a line of ${longest} pixels at ${width}`
	].filter(Boolean);
}

test('every screen is accessible, and fits a wide window', async () => {
	const page = await open(browser, node.url, { reducedMotion: 'reduce' });
	const found = {};
	for (const [index, [name, [path, there]]] of Object.entries(SCREENS).entries()) {
		// The themes take turns. FULL=1 checks each screen in both.
		await page.emulateMedia({ colorScheme: index % 2 ? 'light' : 'dark' });
		await page.setViewportSize({ width: 1366, height: 850 });
		await visit(page, path, there);
		const wrong = await violations(page, { coveredBy: COVERED_BY[name] });
		for (const width of FULL ? [1920, 2560] : [2560]) wrong.push(...(await misfits(page, width)));
		if (wrong.length) found[name] = wrong;
	}
	assert.deepEqual(found, {});
	assert.deepEqual(page.complaints, []);
});

test('dialogs, menus and uploads are accessible', async () => {
	const page = await open(browser, `${node.url}/files/`, { colorScheme: 'dark' });
	const fine = async (what, options) => assert.deepEqual(await violations(page, options), [], what);
	await page.getByTestId('file-input').setInputFiles({ name: 'up.txt', mimeType: 'text/plain', buffer: Buffer.from('up') });
	await page.getByRole('button', { name: 'Receipt' }).click();
	await page.getByRole('dialog').waitFor();
	await fine('receipt');
	await page.keyboard.press('Escape');
	const row = page.locator('[data-row="up.txt"]');
	await row.getByRole('button', { name: /^Actions/ }).click();
	await fine('menu', { coveredBy: 'file-list' });
	await page.getByRole('menuitem', { name: 'Share…' }).click();
	await fine('share', { coveredBy: 'everyday' });
	await page.getByRole('dialog').getByRole('button', { name: 'Create link' }).click();
	await page.getByTestId('link').waitFor();
	await fine('link');
	await page.keyboard.press('Escape');
	await row.getByRole('button', { name: /^Actions/ }).click();
	await page.getByRole('menuitem', { name: 'Rename…' }).click();
	await fine('rename');
	await page.keyboard.press('Escape');
	await row.getByRole('button', { name: /^Actions/ }).click();
	await page.getByRole('menuitem', { name: 'Preview' }).click();
	await page.getByTestId('preview').locator('pre').waitFor();
	await fine('preview');
	await page.keyboard.press('Escape');
	await page.getByLabel('Select up.txt').check();
	await fine('selection');
	await row.getByRole('img', { name: 'Has a link' }).waitFor();
	await page.getByRole('button', { name: 'Delete' }).click();
	await page.getByText('Share links to it stop working').waitFor();
	await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
	await page.getByRole('button', { name: 'Undo' }).waitFor();
	await fine('toast');
	await page.getByTestId('file-input').setInputFiles({ name: 'planets.csv', mimeType: 'text/csv', buffer: Buffer.from('x') });
	await page.getByRole('dialog').getByRole('button', { name: 'Replace' }).waitFor();
	await fine('replace');
	await page.keyboard.press('Escape');
	await page.locator('[data-row="photos/"]').getByRole('button', { name: /^Actions/ }).click();
	await page.getByRole('menuitem', { name: 'Delete…' }).click();
	await page.getByRole('dialog').getByRole('button', { name: /^Delete \d+ files$/ }).waitFor();
	await fine('delete a folder');
	await page.keyboard.press('Escape');
	assert.deepEqual(page.complaints, []);
});

test('no screen is wider than a phone', async () => {
	const page = await open(browser, node.url, { viewport: { width: 360, height: 780 }, hasTouch: true, isMobile: true });
	for (const [name, [path, there]] of Object.entries(SCREENS)) {
		await visit(page, path, there);
		const over = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
		assert.equal(over, 0, `${name} is ${over} pixels too wide`);
	}
	// The way round with a thumb.
	await page.getByRole('navigation', { name: 'Screens' }).getByRole('link', { name: 'Manage' }).tap();
	await page.getByRole('navigation', { name: 'Manage' }).getByRole('link', { name: 'Cluster' }).tap();
	await page.getByRole('heading', { level: 1, name: 'Cluster' }).waitFor();
	assert.deepEqual(page.complaints, []);
});

test('where motion is not wanted nothing moves', async () => {
	const page = await open(browser, `${node.url}/files/still`, { reducedMotion: 'reduce' });
	const moving = () =>
		page.evaluate(() =>
			document.getAnimations().filter((a) => a.playState === 'running' && Number(a.effect?.getComputedTiming().endTime) > 50).map((a) => `${a.animationName ?? a.transitionProperty} ${a.effect?.target?.className}`)
		);
	await page.evaluate(() => {
		globalThis.long = new Set();
		const look = () => {
			for (const a of document.getAnimations()) if (Number(a.effect?.getComputedTiming().endTime) > 50) globalThis.long.add(a.animationName ?? a.transitionProperty);
			requestAnimationFrame(look);
		};
		look();
	});
	await page.getByTestId('file-input').setInputFiles({ name: 'a.txt', mimeType: 'text/plain', buffer: Buffer.from('a') });
	await page.getByText('1 file stored').waitFor();
	await page.getByRole('button', { name: 'Receipt' }).click();
	await page.keyboard.press('Escape');
	for (const name of ['Overview', 'Cluster', 'Activity', 'Settings']) {
		await openTab(page, name);
		await page.getByRole('heading', { level: 1, name }).waitFor();
		assert.deepEqual(await moving(), [], name);
	}
	await page.getByLabel('Dark').check();
	assert.deepEqual(await page.evaluate(() => [...globalThis.long]), []);
	const waits = await page.evaluate(() => [...new Set([...document.querySelectorAll('body *')].map((element) => getComputedStyle(element).transitionDuration))]);
	assert.deepEqual(waits, ['0s'], 'a theme comes at once, and not one level of elements a frame');
	assert.deepEqual(page.complaints, []);
});

test('everything can be done with the keyboard', async () => {
	await node.put('keys/a.txt', 'a', 'text/plain');
	const page = await open(browser, `${node.url}/files/keys`);
	const row = page.locator('[data-row="keys/a.txt"]');
	await row.waitFor();
	await page.keyboard.press('Tab');
	assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Skip to the content');
	await page.keyboard.press('/');
	assert.equal(await page.evaluate(() => document.activeElement?.id), 'filter');
	await row.getByRole('button', { name: /^Actions/ }).focus();
	await page.keyboard.press('Enter');
	await page.keyboard.press('End');
	assert.equal(await page.evaluate(() => document.activeElement?.textContent?.trim()), 'Delete');
	await page.keyboard.press('Escape');
	assert.match((await page.evaluate(() => document.activeElement?.getAttribute('aria-label'))) ?? '', /^Actions for a.txt/);
	await page.keyboard.press('Enter');
	for (let i = 0; i < 6; i += 1) await page.keyboard.press('ArrowDown');
	await page.keyboard.press('Enter');
	await page.getByRole('dialog', { name: 'Rename' }).waitFor();
	// What is before the ending is selected.
	await page.keyboard.type('b');
	await page.keyboard.press('Enter');
	await page.locator('[data-row="keys/b.txt"]').waitFor();
	assert.deepEqual(page.complaints, []);
});

test('the policy is strict, the first load is light, and files are cached by what is in them', async () => {
	const page = await open(browser, node.url, { fresh: true });
	await page.getByTestId('headline').waitFor();
	const first = await node.fetch('/');
	const policy = first.headers.get('content-security-policy');
	for (const bad of ["'unsafe-inline'", "'unsafe-eval'", 'data:']) assert.ok(!policy.includes(bad), policy);
	// Two policies, both enforced: scripts come from this origin, and from /_app/.
	assert.match(policy, /script-src 'self';.*, script-src http:\/\/\*:\*\/_app\/ /);
	assert.match(policy, /\/healthz/);
	assert.match((await node.fetch('/share')).headers.get('content-security-policy'), /connect-src 'self';/);
	const weight = await page.evaluate(() =>
		[...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')]
			.filter((entry) => !entry.name.includes('/v1/') && !entry.name.includes('/metrics'))
			.reduce((sum, entry) => sum + entry.encodedBodySize, 0)
	);
	assert.ok(weight > 10_000 && weight < 200_000, `the first load has ${weight} bytes`);
	console.log(`first load: ${weight} bytes compressed`);
	assert.deepEqual(page.requests.filter((url) => /\.mjs$|\/guide\/|\/owner\./.test(url)), [], "libraries, the guide and the owner's pages are loaded later");
	const script = page.requests.find((url) => /\/common\..*\.js$/.test(url));
	const asset = await fetch(script, { headers: { 'Accept-Encoding': 'br' } });
	assert.match(asset.headers.get('cache-control'), /immutable/);
	assert.equal(asset.headers.get('content-encoding'), 'br');
	for (const url of page.requests) assert.equal(new URL(url).origin, node.url, 'an outside request');
	// Nothing that the page could be made to write runs.
	const ran = await page.evaluate(() => {
		const script = document.createElement('script');
		script.textContent = 'globalThis.owned = 1';
		document.body.append(script);
		document.body.insertAdjacentHTML('beforeend', '<img src="/none" onerror="globalThis.owned = 1">');
		return new Promise((resolve) => document.body.lastElementChild.addEventListener('error', () => resolve(globalThis.owned)));
	});
	assert.equal(ran, undefined);
});

test('a ring of a thousand members is drawn, and is not made anew when they change', async () => {
	const page = await open(browser, `${node.url}/settings`);
	const states = ['alive', 'alive', 'alive', 'alive', 'suspect', 'dead'];
	let round = 0;
	await page.route('**/v1/cluster', (route) => {
		const members = Array.from({ length: 1000 }, (_, i) => ({
			id: `node-${i}`, status: i === 0 ? 'alive' : states[(i * 7 + (round % 2) * i) % states.length], incarnation: 1, addr: '10.0.0.1', gossip_port: 4000, transfer_port: 5000,
			http_port: 3000, zone: null, capacity: 1e12, used: i * 1e8, version: '0.1.0', share: 0.001, last_seen: '2026-03-01T12:00:00.000Z'
		}));
		return route.fulfill({ json: { members, ring: { version: 'v', digest: String(round) }, roster: { number: 1, members: ['node-0'] } } });
	});
	await openTab(page, 'Cluster');
	await page.locator('path.piece').nth(999).waitFor({ state: 'attached' });
	const pieces = () => page.locator('path.piece').evaluateAll((all) => all.map((piece) => piece.getAttribute('class')).join());
	const added = await elementsAdded(page, async () => {
		const before = await pieces();
		round += 1;
		await eventually('half the members have changed', async () => (await pieces()) !== before);
	});
	assert.ok(added < 1000, `the change makes ${added} elements`);
	assert.ok((await page.locator('[data-member]').count()) < 100);
	assert.deepEqual(page.complaints, []);
});

test('the theme and the units are what was set, also after a reload', async () => {
	const page = await open(browser, `${node.url}/settings`, { colorScheme: 'light' });
	const background = () => page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor);
	const light = await background();
	await page.getByLabel('Dark').check();
	const dark = await background();
	assert.notEqual(dark, light);
	await page.getByLabel(/^kB, MB/).check();
	await page.reload();
	await page.getByText('Theme').waitFor();
	assert.equal(await background(), dark);
	await page.goto(`${node.url}/file/backups/2026-03-01.tar.zst`);
	await page.getByText('4.5 MB, modified').waitFor();
});
