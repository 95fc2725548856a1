/**
 * Takes screenshots of every screen into target/pictures, light and dark. The tests named "manual" also renew docs/images.
 *
 * node --test tests/scenarios/browser/pictures.mjs
 * node --test --test-name-pattern=manual tests/scenarios/browser/pictures.mjs
 * PICTURES=1 node --test tests/scenarios/browser/everyday.test.mjs adds the viewer, the editor and the sign-in links.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { ALLOW, open, signIn } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY, Cluster } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { row, showDetails } from '../../harness/browser/files.mjs';
import { startReceiver } from '../../harness/browser/owner.mjs';
import { photo } from '../../harness/browser/photos.mjs';
import { largeFiles, pictures, sky } from '../../harness/browser/pictures.mjs';
import { suite } from '../../harness/browser/suite.mjs';

const folder = new URL('../../../target/pictures/', import.meta.url).pathname;
const manual = new URL('../../../docs/images/', import.meta.url).pathname;
const SCHEMES = ['light', 'dark'];
const LAPTOP = { width: 1280, height: 800 };
const PHONE = { viewport: { width: 390, height: 780 }, isMobile: true, hasTouch: true };

let browser, cluster, node;
suite({ env: { REBALANCE_BANDWIDTH_MBPS: '4', REPAIR_DELAY_SECS: '20' } }, async (begun) => {
	({ browser, cluster, node } = begun);
	mkdirSync(folder, { recursive: true });
	await pictures(node);
	await largeFiles(node);
});

/** Saves what the page shows; `forManual` also as a small WebP file in docs/images. */
async function save(page, name, forManual) {
	await page.screenshot({ path: `${folder}${name}.png` });
	if (!forManual) return;
	const devtools = await page.context().newCDPSession(page);
	const { data } = await devtools.send('Page.captureScreenshot', { format: 'webp', quality: 90 });
	writeFileSync(`${manual}${name}.webp`, Buffer.from(data, 'base64'));
}

/** Opens a page, prepares it and takes its picture, in both colour schemes. */
async function take(name, url, prepare, { viewport = LAPTOP, forManual = false, ...more } = {}) {
	for (const colorScheme of SCHEMES) {
		const page = await open(browser, url, { colorScheme, viewport, allow: [ALLOW.token], ...more });
		await prepare(page);
		// What comes a moment later: rates, pictures, fonts.
		await page.waitForTimeout(1_200);
		await save(page, `${name}-${colorScheme}`, forManual);
		await page.context().close();
	}
}

test('manual: photos, and the restore of their folder', async () => {
	const nameOf = (number) => `photos/Summer/IMG_${4100 + number}.jpg`;
	const painter = await open(browser, 'about:blank', { fresh: true });
	for (let seed = 1; seed <= 24; seed += 1) await node.put(nameOf(seed), await photo(painter, { seed }), 'image/jpeg');
	await painter.context().close();
	const isFilled = () => [...document.querySelectorAll('[data-row]')].slice(0, 18).filter((tile) => tile.querySelector('img')?.naturalWidth > 0).length === 18;
	await take('photos', `${node.url}/files/photos/Summer`, (page) => eventually('the grid is filled', () => page.evaluate(isFilled)), { forManual: true });

	await node.fetch('/v1/snapshots', { method: 'POST', body: JSON.stringify({ folder: 'photos/Summer/', name: 'after the trip' }) });
	for (const number of [3, 4, 9]) await node.fetch(`/v1/files/${nameOf(number)}`, { method: 'DELETE' });
	for (const number of [1, 2]) await node.put(nameOf(number), randomBytes(1000), 'image/jpeg');
	await node.put('photos/Summer/READ ME.txt', 'Your files are encrypted.', 'text/plain');
	const preview = async (page) => {
		await page.getByRole('link', { name: 'after the trip' }).click();
		await page.getByRole('button', { name: 'Restore this folder…' }).click();
		await page.getByText('3 files will come back').waitFor();
	};
	await take('restore', `${node.url}/files/photos/Summer?history`, preview, { forManual: true });
});

test('manual: the summary of a home with a backup and an alert', async (context) => {
	const home = await Cluster.start(0, { INVENTORY_INTERVAL_SECS: '3' });
	context.after(() => home.stop());
	const usb = `${home.folder}/usb`;
	mkdirSync(usb);
	home.env.BACKUP_DIRS = usb;
	for (const name of ['nas', 'attic', 'office']) await home.add(name);
	await home.settled();
	const [nas] = home.nodes;
	await largeFiles(nas);
	const post = (path, body) => nas.fetch(path, { method: 'POST', body: JSON.stringify(body) });
	await post('/v1/alerts', { url: (await startReceiver(context)).url });
	await post('/v1/backups', { name: 'usb', target: `nas:${usb}`, secrets: { password: 'for the picture' } });
	const isSettled = (page) => page.locator('[data-tone="good"]').getByText('Last backup').waitFor();
	await take('overview', nas.url, isSettled, { forManual: true, viewport: { width: 1280, height: 600 } });
});

test('pictures of every screen', async () => {
	for (const [i, other] of cluster.nodes.slice(1).entries()) await other.put('photos/2026/transit.png', sky(720, 450, 3 * i + 2), 'image/png');
	await pictures.stir(node, cluster);
	await eventually('all is well again', async () => (await node.json('/v1/health')).status === 'ok');
	const screens = {
		health: ['/cluster/health', (page) => page.getByTestId('health-word').waitFor()],
		files: ['/files/', (page) => page.locator('[data-row]').first().waitFor()],
		file: ['/file/photos/2026/transit.png', (page) => page.getByRole('button', { name: 'Restore' }).first().waitFor()],
		large: ['/file/backups/2026-03-01.tar.zst', (page) => showDetails(page).then(() => page.getByTestId('chunk-summary').waitFor())],
		node: ['/nodes/node-a', (page) => page.getByRole('heading', { name: 'Storage' }).waitFor()],
		tasks: ['/cluster/tasks', (page) => page.locator('[data-task]:visible').first().waitFor()],
		activity: ['/activity', (page) => page.getByTestId('log').waitFor()],
		connect: ['/connect', (page) => page.getByText('For programs and scripts').waitFor()],
		settings: ['/settings', (page) => page.getByText('Theme').waitFor()]
	};
	for (const [name, [path, there]] of Object.entries(screens)) await take(name, node.url + path, there);
	await take('wide', `${node.url}/activity`, screens.activity[1], { viewport: { width: 1920, height: 1080 } });
	await take('phone', `${node.url}/files/photos/2026`, (page) => page.locator('[data-row]').first().waitFor(), PHONE);
	await take('phone-file', `${node.url}/file/photos/2026/eclipse.png`, (page) => page.locator('main img').waitFor(), PHONE);
});

test('pictures of what is done with files', async () => {
	await take('uploads', `${node.url}/files/photos`, async (page) => {
		await row(page, 'photos/cover.png').waitFor();
		const devtools = await page.context().newCDPSession(page);
		await devtools.send('Network.enable');
		await page.getByTestId('file-input').setInputFiles([1, 2].map((i) => ({ name: `comet-${i}.png`, mimeType: 'image/png', buffer: sky(720, 450, i) })));
		const replace = page.getByRole('dialog').getByRole('button', { name: 'Replace' });
		await Promise.race([replace.click().catch(() => {}), page.getByText('2 files stored').waitFor()]);
		await page.getByText('2 files stored').waitFor();
		await devtools.send('Network.emulateNetworkConditions', { offline: false, latency: 0, downloadThroughput: -1, uploadThroughput: 2 << 20 });
		await page.getByTestId('file-input').setInputFiles([1, 2, 3].map((i) => ({ name: `survey-${i}-${Math.random().toString(36).slice(2, 6)}.fits`, mimeType: 'image/fits', buffer: randomBytes(12 << 20) })));
		await page.getByTestId('upload-total').getByText(/ left/).waitFor();
		await page.waitForTimeout(1_500);
	});
	await take('receipt', `${node.url}/files/notes`, async (page) => {
		await row(page, 'notes/todo.txt').waitFor();
		await page.getByTestId('file-input').setInputFiles({ name: `${Math.random().toString(36).slice(2, 6)}.txt`, mimeType: 'text/plain', buffer: Buffer.from('Ad astra') });
		await page.getByRole('button', { name: 'Receipt' }).click();
		await page.getByRole('dialog').waitFor();
	});
});

test('pictures of who is let in', async () => {
	const make = async (name, rights, more = {}) => {
		const grants = Object.entries(rights).flatMap(([on, of]) => of.map((right) => ({ right, on })));
		return (await node.fetch('/v1/keys', { method: 'POST', body: JSON.stringify({ name, grants, ...more }) })).json();
	};
	const [week, month] = [7 * 86_400, 30 * 86_400];
	await make('restic, every night', { 'backups/': ['read', 'write'] });
	await make('phone', { 'photos/': ['read', 'add'], 'notes/': ['read', 'write'] });
	await make('Tycho, who looks after the photos', { 'photos/': ['admin'] }, { expires_in_secs: 3 * month });
	await make('inbox', { 'inbox/': ['add'] }, { kind: 'link', expires_in_secs: month });
	const { id, secret } = await make('2026', { 'photos/2026/': ['read'] }, { kind: 'link', expires_in_secs: week });
	const link = `${node.url}/share#${id}.${secret}`;
	await take('share', `${link}/transit.png`, (page) => page.locator('main img').waitFor());
	await take('access', `${node.url}/access`, (page) => page.locator('[data-key]').first().waitFor());
});

test('a picture of the sign-in', async () => {
	const guarded = await Cluster.start(1, { CLUSTER_KEY, API_TOKEN: 'a-token-for-the-pictures-00' });
	try {
		await take('sign-in', guarded.nodes[0].url, (page) => page.getByTestId('sign-in').waitFor());
	} finally {
		await guarded.stop();
	}
});

test('a picture of a conflict', async () => {
	const apart = await Cluster.start(3, {}, { apart: true });
	try {
		const [a, b] = apart.nodes;
		await a.put('notes/orbit.md', '# Orbit\n\nA circle, surely.\n', 'text/markdown');
		apart.network.split([0], [1, 2]);
		await a.put('notes/orbit.md', '# Orbit\n\nAn ellipse,\nwith the sun at its centre.\n', 'text/markdown', '?durability=fast');
		await eventually('the greater side writes', () => b.put('notes/orbit.md', '# Orbit\n\nAn ellipse,\nwith the sun in one of its foci.\n', 'text/markdown').then(() => true));
		apart.network.heal();
		await apart.settled();
		await eventually('both are known', async () => (await a.json('/v1/stat/notes/orbit.md')).versions.length === 2);
		await take('conflict', `${a.url}/file/notes/orbit.md`, async (page) => {
			await signIn(page, API_TOKEN);
			await page.getByRole('button', { name: 'Keep as a copy' }).waitFor();
		});
	} finally {
		await apart.stop();
	}
});

test('pictures of a fourth node that takes its share', async () => {
	const pages = [];
	for (const colorScheme of SCHEMES) {
		const page = await open(browser, `${node.url}/cluster`, { colorScheme, viewport: LAPTOP, reducedMotion: 'no-preference' });
		await page.locator('[data-member]').first().waitFor();
		pages.push([page, colorScheme]);
	}
	await cluster.add();
	for (const [page, colorScheme] of pages) {
		await page.locator('[data-member="node-d"]').waitFor();
		await page.locator('path.flight').first().waitFor({ state: 'attached' });
		await page.waitForTimeout(500);
		await save(page, `cluster-${colorScheme}`);
	}
});

test('pictures of a cluster that loses a node', async () => {
	await cluster.settled();
	await eventually('it has its share', async () => (await node.json('/v1/health')).status === 'ok');
	await take('if-down', `${node.url}/file/backups/2026-03-01.tar.zst`, async (page) => {
		await showDetails(page);
		await page.getByLabel('If this node were down').selectOption('node-b');
		await page.getByText('if down').first().waitFor();
		await page.getByTestId('chunk-summary').scrollIntoViewIfNeeded();
	});
	await cluster.nodes.at(-1).kill();
	await take('degraded', `${node.url}/`, (page) => page.getByText('node-d stopped answering').waitFor());
});
