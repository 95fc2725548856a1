/** What a family member or a friend with a link does: photos, downloads, search, notes and signing in a phone. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { ALLOW, open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { openTab } from '../../harness/browser/family.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { inspect, inspectIfFull } from '../../harness/browser/inspect.mjs';
import { film, wav } from '../../harness/browser/media.mjs';
import { photo } from '../../harness/browser/photos.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const PHOTOS = 12;
const PHONE = { viewport: { width: 360, height: 740 }, hasTouch: true, isMobile: true };
const allow = [ALLOW.token];

demand('python3');

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, async (begun) => {
	({ browser, node } = begun);
	const page = await open(browser, 'about:blank', { fresh: true });
	for (let seed = 1; seed <= PHOTOS; seed += 1) {
		// The second one is large enough for the viewer to ask for a reduced copy.
		const size = seed === 2 ? { width: 2400, height: 1600, grain: 0.12 } : {};
		await node.put(`family/Summer/IMG_${seed}.jpg`, await photo(page, { seed, ...size }), 'image/jpeg');
	}
	await page.context().close();
	await node.put('family/Summer/broken.jpg', 'not a photo', 'image/jpeg');
	await node.put('family/Summer/gulls.wav', wav(10, 8_000), 'audio/wav');
	await node.put('family/Summer/Tickets/Fähre nach Åland.txt', 'deck 5', 'text/plain');
	await node.put('private/Fähre.txt', 'not for the family', 'text/plain');
});

/** A signed-in page. */
const visit = (path, token = API_TOKEN) => open(browser, node.url + path, { allow, token });

/** The names in the ZIP file that a click on `button` downloads. */
async function zipped(page, button) {
	const [download] = await Promise.all([page.waitForEvent('download'), button.click()]);
	const script = 'import json, sys, zipfile; z = zipfile.ZipFile(sys.argv[1]); assert z.testzip() is None; print(json.dumps(z.namelist()))';
	const names = JSON.parse(execFileSync('python3', ['-c', script, await download.path()]));
	return names.filter((name) => !name.endsWith('/')).map((name) => name.replace(/^Summer\//, '')).sort();
}

const hasThumbnail = (page, name) => eventually(`${name} has a thumbnail`, () => row(page, name).locator('img').evaluate((img) => img.naturalWidth > 0));

/** Waits until the viewer shows this picture at this width. */
const views = (page, name, width = 640) =>
	eventually(`the viewer shows ${name}`, () => page.getByTestId('viewer').getByAltText(name).evaluate((img, width) => img.complete && img.naturalWidth === width, width));

/** Waits until a player has loaded, and moves it to this second. */
async function seek(player, second) {
	await eventually('its length is known', () => player.evaluate((media) => media.duration > 0));
	await player.evaluate((media, second) => {
		media.pause();
		media.currentTime = second;
	}, second);
	await eventually('it is at that second', () => player.evaluate((media, second) => !media.seeking && media.readyState >= 2 && Math.round(media.currentTime) === second, second));
}

async function swipe(page, from, to) {
	const devtools = await page.context().newCDPSession(page);
	for (const [type, x] of [['touchStart', from], ['touchMove', (from + to) / 2], ['touchMove', to], ['touchEnd']]) {
		await devtools.send('Input.dispatchTouchEvent', { type, touchPoints: x === undefined ? [] : [{ x, y: 300 }] });
	}
	await devtools.detach();
}

test('photos are a grid with a viewer, and a selection downloads as a ZIP file', async () => {
	const page = await visit('/files/family/Summer');
	for (const number of [1, 2, 12]) await hasThumbnail(page, `family/Summer/IMG_${number}.jpg`);
	assert.equal(await row(page, 'family/Summer/broken.jpg').locator('img').count(), 0);
	await inspect(page, 'grid', { coveredBy: 'everyday' });

	await row(page, 'family/Summer/IMG_1.jpg').getByRole('link').click();
	await views(page, 'IMG_1.jpg');
	await page.keyboard.press('ArrowRight');
	await eventually('a reduced copy is shown', () => page.getByAltText('IMG_2.jpg').evaluate((img) => img.naturalWidth > 640 && img.naturalWidth <= 2048));
	await inspect(page, 'viewer');
	await page.getByRole('button', { name: 'Original size' }).click();
	await views(page, 'IMG_2.jpg', 2400);
	await page.getByRole('button', { name: 'Previous file' }).click();
	await views(page, 'IMG_1.jpg');
	await page.keyboard.press('Escape');
	await page.getByTestId('viewer').waitFor({ state: 'detached' });

	await page.getByLabel('Select IMG_3.jpg').check();
	await row(page, 'family/Summer/IMG_5.jpg').getByRole('link').click({ modifiers: ['Shift'] });
	await page.getByLabel('Select the folder Tickets').check();
	await inspect(page, 'selection');
	const names = await zipped(page, page.getByRole('button', { name: 'Download', exact: true }));
	assert.deepEqual(names, ['IMG_3.jpg', 'IMG_4.jpg', 'IMG_5.jpg', 'Tickets/Fähre nach Åland.txt']);
	await page.getByRole('button', { name: 'Clear the selection' }).click();

	await page.getByRole('button', { name: 'List' }).click();
	await page.reload();
	await page.getByRole('table', { name: 'Files' }).waitFor();
	await row(page, 'family/Summer/gulls.wav').getByRole('link').click();
	await seek(page.locator('audio'), 7);
	await page.getByRole('button', { name: 'Close' }).click();
	await page.getByTestId('viewer').waitFor({ state: 'detached' });
	await node.put('films/clip.webm', await film(page, 4), 'video/webm');
	await page.goto(`${node.url}/files/films`);
	await row(page, 'films/clip.webm').getByRole('link').click();
	await seek(page.locator('video'), 2);
	await inspect(page, 'video');
	await close(page);
});

test('the viewer shows HEIC and transparent pictures, and stays open over a reload', async () => {
	const page = await visit('/files/formats');
	const transparent = await page.evaluate(() => document.createElement('canvas').toDataURL().split(',')[1]);
	await node.put('formats/a.heic', 'no browser decodes this', 'image/heic');
	await node.put('formats/b.png', Buffer.from(transparent, 'base64'), 'image/png');
	// The node's HEIC decoder is optional, and has its own tests.
	const converted = await stored(node, 'family/Summer/IMG_1.jpg');
	await page.route('**/v1/thumbnails/formats/a.heic*', (route) => route.fulfill({ body: converted, contentType: 'image/jpeg' }));
	await row(page, 'formats/b.png').waitFor();
	await row(page, 'formats/a.heic').getByRole('link').click();
	await views(page, 'a.heic');
	await page.keyboard.press('ArrowRight');
	await views(page, 'b.png', 300);

	await page.reload();
	await views(page, 'b.png', 300);
	const red = async (bytes) => {
		const paint = new OffscreenCanvas(20, 20).getContext('2d');
		paint.drawImage(await createImageBitmap(new Blob([new Uint8Array(bytes)])), 0, 0);
		return paint.getImageData(10, 10, 1, 1).data[0];
	};
	await eventually('dark writing would have a light background', async () => (await page.evaluate(red, [...(await page.getByAltText('b.png').screenshot())])) > 128);
	await page.keyboard.press('Escape');
	await page.getByTestId('viewer').waitFor({ state: 'detached' });
	await page.reload();
	await row(page, 'formats/b.png').waitFor();
	assert.equal(await page.getByTestId('viewer').count(), 0);
	await close(page);
});

test('a grid of ten thousand photos asks only for the thumbnails in sight, and takes arrow keys', async () => {
	const page = await visit('/settings');
	const nameOf = (index) => `many/${String(index).padStart(5, '0')}.jpg`;
	const files = Array.from({ length: 10_000 }, (_, index) => ({ name: nameOf(index), cid: `c${index}`, size: 1, created_at: '2026-03-01T12:00:00.000Z', etag: '"a.0.1"', conflicts: 0 }));
	const thumbnail = await stored(node, 'family/Summer/IMG_1.jpg');
	await page.route('**/v1/files?**', (route) => route.fulfill({ json: { files, prefixes: [] } }));
	await page.route('**/v1/thumbnails/**', (route) => route.fulfill({ body: thumbnail, contentType: 'image/jpeg' }));
	await page.goto(`${node.url}/files/many`);
	await hasThumbnail(page, nameOf(0));
	await page.evaluate(() => scrollTo(0, document.documentElement.scrollHeight));
	await hasThumbnail(page, nameOf(9_999));
	assert.ok((await page.locator('[data-row]').count()) < 60);
	assert.ok(page.requests.filter((url) => url.includes('/v1/thumbnails/')).length < 120);

	// The keyboard reaches tiles that do not exist yet.
	const columns = await row(page, nameOf(9_990)).evaluate((tile) => tile.parentElement.childElementCount);
	await page.keyboard.press('ArrowRight');
	for (const [key, index] of [['Home', 0], ['ArrowRight', 1], ['ArrowDown', 1 + columns], ['ArrowLeft', columns], ['ArrowUp', 0], ['End', 9_999]]) {
		await page.keyboard.press(key);
		await row(page, nameOf(index)).locator('a:focus').waitFor();
	}
	// The list returns to the photo that the viewer showed last.
	await page.keyboard.press('Enter');
	await page.getByTestId('viewer').waitFor();
	await page.keyboard.press('Home');
	await page.getByText('1 of 10,000').waitFor();
	await page.keyboard.press('Escape');
	await row(page, nameOf(0)).locator('a:focus').waitFor();
	await page.keyboard.press('Space');
	await page.getByText('1 selected').waitFor();
	await close(page);
});

test('a friend enters the password of a link, swipes through the photos and downloads them all', async () => {
	const owner = await visit('/files/family');
	await act(owner, 'family/Summer/', 'Share…');
	await owner.getByLabel('Password').fill('sea gull');
	await inspect(owner, 'share-dialog');
	await owner.getByRole('button', { name: 'Create link' }).click();
	const link = await owner.getByTestId('link').inputValue();
	await close(owner);
	const page = await open(browser, link, { allow, ...PHONE });
	await page.getByLabel('Password').fill('albatross');
	await page.keyboard.press('Enter');
	await page.getByText('This password is wrong.').waitFor();
	await inspect(page, 'link-password');
	await page.getByLabel('Password').fill('sea gull');
	await page.keyboard.press('Enter');
	await hasThumbnail(page, 'family/Summer/IMG_8.jpg');
	await inspect(page, 'link-grid');

	await row(page, 'family/Summer/IMG_4.jpg').getByRole('link').tap();
	await views(page, 'IMG_4.jpg');
	await swipe(page, 300, 80);
	await views(page, 'IMG_5.jpg');
	await page.reload();
	await views(page, 'IMG_5.jpg');
	await swipe(page, 80, 300);
	await views(page, 'IMG_4.jpg');
	await page.goBack();
	await page.getByTestId('viewer').waitFor({ state: 'detached' });
	await page.reload();
	assert.equal((await zipped(page, page.getByRole('button', { name: 'Download all' }))).length, PHOTOS + 3);
	await close(page);
});

test('the link of a deleted file says that it no longer works', async () => {
	await node.put('letter.txt', 'hello', 'text/plain');
	const body = JSON.stringify({ name: 'letter', kind: 'link', grants: [{ right: 'read', on: 'letter.txt' }] });
	const { id, secret } = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	await node.fetch('/v1/files/letter.txt', { method: 'DELETE' });
	await eventually('the link has ended', async () => (await node.fetch('/v1/me', { headers: { Authorization: `Bearer ${id}.${secret}` } })).status === 401);
	const page = await open(browser, `${node.url}/share#${id}.${secret}`, { allow });
	await page.getByRole('heading', { name: 'This link no longer works' }).waitFor();
	await inspect(page, 'link-ended');
	await close(page);
});

test('a key for one folder opens on it, searches all of it, and sorts uploads by their own dates', async () => {
	const body = JSON.stringify({ name: 'Ada', grants: ['read', 'write'].map((right) => ({ right, on: 'family/' })) });
	const { id, secret } = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	const page = await visit('/', `${id}.${secret}`);
	await page.getByRole('heading', { level: 1, name: 'family' }).waitFor();
	const shown = () => page.locator('[data-row]').evaluateAll((rows) => rows.map((one) => one.dataset.row));

	await page.getByLabel('Search').fill('FAHRE');
	const found = 'family/Summer/Tickets/Fähre nach Åland.txt';
	await row(page, found).getByText('in Summer/Tickets').waitFor();
	assert.deepEqual(await shown(), [found]);
	await inspect(page, 'search');
	await row(page, found).getByRole('link').click();
	await page.getByTestId('preview').getByText('deck 5').waitFor();
	await page.goBack();
	await row(page, found).waitFor();
	await page.getByLabel('Search').fill('');

	const dataTransfer = await page.evaluateHandle(() => {
		const transfer = new DataTransfer();
		for (const [name, year] of [['a.txt', 2011], ['b.txt', 2019], ['c.txt', 2015]]) transfer.items.add(new File([name], name, { lastModified: Date.UTC(year, 6, 14, 12) }));
		return transfer;
	});
	await page.dispatchEvent('body', 'dragenter', { dataTransfer });
	await page.getByText('Drop to store in family/').waitFor();
	await page.dispatchEvent('body', 'drop', { dataTransfer });
	await page.getByText('4 entries').waitFor();
	assert.equal(String(await stored(node, 'family/b.txt')), 'b.txt');
	await page.getByRole('button', { name: 'Modified' }).click();
	assert.deepEqual(await shown(), ['family/Summer/', 'family/b.txt', 'family/c.txt', 'family/a.txt']);
	await row(page, 'family/a.txt').getByRole('cell', { name: /^Jul 1[45], 2011$/ }).waitFor();

	// A move keeps the date.
	await row(page, 'family/a.txt').dragTo(row(page, 'family/Summer/'));
	await row(page, 'family/a.txt').waitFor({ state: 'detached' });
	await row(page, 'family/Summer/').getByRole('link').click();
	await page.getByLabel('Order').selectOption('Oldest first');
	await eventually('it is the oldest file', async () => (await shown())[1] === 'family/Summer/a.txt');
	await row(page, 'family/Summer/a.txt').dragTo(page.getByRole('navigation', { name: 'Folders' }).getByRole('link', { name: 'family' }));
	await row(page, 'family/Summer/a.txt').waitFor({ state: 'detached' });
	await close(page);
});

test('a phone is signed in by a link that works once, and stays signed in until it signs out', async () => {
	const page = await visit('/access');
	await page.getByRole('button', { name: 'Sign in a phone' }).click();
	await page.getByRole('dialog').getByRole('link', { name: 'Add a person' }).waitFor();
	await page.getByRole('button', { name: 'Give it every file…' }).click();
	await page.getByRole('button', { name: 'Show the code' }).click();
	await page.getByRole('img', { name: 'QR code' }).waitFor();
	await inspect(page, 'phone-code');
	const link = await page.getByLabel('Sign-in link', { exact: true }).inputValue();

	const phone = await open(browser, link, { allow, ...PHONE });
	await phone.getByRole('heading', { name: 'Sign in on this device?' }).waitFor();
	await inspect(phone, 'phone-confirm');
	await phone.getByRole('button', { name: 'Sign in' }).tap();
	await row(phone, 'family/').waitFor();
	await page.getByText('Phone is signed in.').waitFor();
	const context = phone.context();
	assert.deepEqual(phone.complaints, []);
	await phone.close();

	const later = await context.newPage();
	await later.goto(node.url);
	await row(later, 'family/').waitFor();
	await later.getByRole('link', { name: 'Settings' }).tap();
	await later.getByText('Read and write all files').waitFor();
	await later.getByRole('button', { name: 'Sign out' }).tap();
	assert.equal(await later.evaluate(() => localStorage.getItem('kepler.token')), null);
	await later.goto(link);
	await later.getByRole('button', { name: 'Sign in' }).tap();
	await later.getByText('has expired or was already used').waitFor();
	await context.close();
	await close(page);
});

test('Markdown is formatted and stays inert', async () => {
	const source = [
		'# Packing list\n\nFor the **ferry**, see [the timetable](https://example.org/).\n\n- [x] Tickets\n- [ ] Sun cream',
		'| who | bags |\n| --- | ---: |\n| Ada | 2 |\n\n> Leave at `07:30`.',
		`<img src=x onerror="globalThis.owned=1"> [click](javascript:globalThis.owned=1) ![map](${node.url}/loaded.png)`
	];
	await node.put('notes/list.md', source.join('\n\n'), 'text/markdown');
	const page = await visit('/file/notes/list.md');
	const text = page.getByTestId('markdown');
	await text.getByRole('heading', { name: 'Packing list' }).waitFor();
	assert.deepEqual(await text.locator('[href], [src], [onerror]').evaluateAll((all) => all.map((one) => one.href)), ['https://example.org/']);
	assert.deepEqual(page.requests.filter((url) => url.includes('loaded.png')), []);
	assert.equal(await page.getByRole('button', { name: 'Copy the CID', exact: true }).count(), 0, 'technical details are closed');
	await inspect(page, 'markdown');
	await close(page);
});

test('an edit keeps the byte order mark and line ends, and a conflict loses neither text', async () => {
	const name = 'notes/shopping.txt';
	await node.put(name, '\ufeffmilk\r\neggs\r\n', 'text/plain');
	const page = await visit(`/file/${name}`);
	await page.getByRole('button', { name: 'Edit' }).click();
	const mine = page.getByLabel('Your version');
	await mine.fill('milk\neggs\nbread\n');
	await page.keyboard.press('ControlOrMeta+s');
	await page.getByText('Saved', { exact: true }).waitFor();
	assert.equal(String(await stored(node, name)), '\ufeffmilk\r\neggs\r\nbread\r\n');

	// The draft survives a visit to another page.
	await mine.fill('milk\nmine\n');
	await openTab(page, 'Settings');
	await node.put(name, 'theirs\n', 'text/plain');
	await page.getByRole('button', { name: 'Keep editing' }).click();
	await page.getByRole('button', { name: 'Save', exact: true }).click();
	assert.equal(await page.getByLabel('The stored version').inputValue(), 'theirs\n');
	await inspect(page, 'edit-conflict');
	await page.getByRole('button', { name: 'Keep both' }).click();
	await page.getByRole('heading', { level: 1, name: 'shopping (1).txt' }).waitFor();
	assert.deepEqual([String(await stored(node, name)), String(await stored(node, 'notes/shopping (1).txt'))], ['theirs\n', '\ufeffmilk\r\nmine\r\n']);

	for (const [bytes, refusal] of [[Buffer.alloc(8), 'is not plain text'], [Buffer.alloc((1 << 20) + 1, `${'a line'.repeat(12)}\n`), 'limit of 1 MiB']]) {
		await node.put('notes/shopping (1).txt', bytes, 'text/plain');
		await page.getByRole('button', { name: 'Edit' }).click();
		await page.getByText(refusal).waitFor();
	}
	await close(page);
});

test('text from other systems is edited only in the encoding that the user chooses', async () => {
	const name = 'notes/prices.csv';
	await node.put(name, Buffer.from('K\xe4se;5 \x80\r\n', 'latin1'), 'application/vnd.ms-excel');
	const page = await visit(`/file/${name}`);
	await page.getByText('Some letters cannot be read').waitFor();
	await inspect(page, 'encoding');
	await page.getByRole('button', { name: 'Edit' }).click();
	await page.getByText('choose another in the preview').waitFor();
	const chooser = page.getByLabel('Try another encoding');
	await chooser.selectOption('Western (Windows)');
	await page.getByText('Käse;5 €').waitFor();
	await chooser.selectOption('Greek');
	await page.getByRole('button', { name: 'Edit' }).click();
	const editor = page.getByLabel('Your version');
	assert.equal(await editor.inputValue(), 'Kδse;5 €\n');
	await editor.fill('🧀');
	await page.keyboard.press('Control+s');
	await page.getByText('has no “🧀”').waitFor();
	await inspectIfFull(page, 'encoding-refused');
	await editor.fill('Kδse;5 €\nα\n');
	await page.keyboard.press('Control+s');
	await page.getByText('Saved', { exact: true }).waitFor();
	assert.equal((await stored(node, name)).toString('latin1'), 'K\xe4se;5 \x80\r\n\xe1\r\n');

	// The only invalid byte lies beyond the part that is shown.
	await node.put('notes/long.txt', Buffer.from(`${'a line '.repeat(12)}\n`.repeat(3_200) + 'K\xe4se', 'latin1'), 'text/plain');
	await page.goto(`${node.url}/file/notes/long.txt`);
	await chooser.selectOption('Western (Windows)');
	await page.getByRole('button', { name: 'Edit' }).click();
	assert.ok((await editor.inputValue()).endsWith('Käse'));
	await close(page);
});

test('system files are hidden until asked for, and a selection leaves them alone', async () => {
	for (const name of ['._lake.jpg', '.DS_Store', 'lake.jpg']) await node.put(`mac/${name}`, 'x');
	const body = JSON.stringify({ name: 'mac', kind: 'link', grants: [{ right: 'read', on: 'mac/' }] });
	const { id, secret } = await (await node.fetch('/v1/keys', { method: 'POST', body })).json();
	const page = await visit('/files/?recent');
	const hidesThem = async (screen) => {
		await row(page, 'mac/lake.jpg').waitFor();
		await page.getByLabel(/Show \d system file/).waitFor();
		assert.equal(await page.locator('[data-row^="mac/"]').count(), 1);
		await inspectIfFull(page, `system-files-${screen}`);
	};
	await hidesThem('recent');
	await page.goto(`${node.url}/share#${id}.${secret}`);
	await page.getByRole('button', { name: 'Grid' }).click();
	await hidesThem('link');
	await page.goto(`${node.url}/files/`);
	await act(page, 'mac/', 'Delete');
	await page.getByText('That includes 2 hidden system files').waitFor();
	await inspectIfFull(page, 'system-files-delete');
	await page.getByRole('button', { name: 'Cancel' }).click();
	await page.getByRole('searchbox').fill('lake');
	await hidesThem('search');
	await page.goto(`${node.url}/files/mac`);
	await row(page, 'mac/lake.jpg').waitFor();
	assert.equal(await page.locator('[data-row]').count(), 1);
	await inspect(page, 'system-files');
	await page.keyboard.press('Control+a');
	await page.keyboard.press('Delete');
	await page.getByText('This folder has only system files').waitFor();
	await inspectIfFull(page, 'system-files-only');
	await page.getByLabel('Show 2 system files').check();
	await page.reload();
	await row(page, 'mac/._lake.jpg').waitFor();
	await close(page);
});

test('a reload during Undo asks first, and the next page says what was interrupted', async () => {
	await node.put('letters/a.txt', 'x');
	const page = await visit('/files/letters');
	await act(page, 'letters/a.txt', 'Delete');
	await page.route('**/v1/copy', () => {});
	await page.getByRole('button', { name: 'Undo' }).click();
	await page.getByText('Restoring a.txt…').waitFor();
	await Promise.all([page.waitForEvent('dialog').then((dialog) => dialog.accept()), page.reload()]);
	await page.getByText('“Restoring a.txt” may be unfinished').waitFor();
	await inspect(page, 'interrupted');
	await page.getByRole('link', { name: 'Look for the rest in the trash' }).click();
	await page.getByRole('heading', { name: 'Trash of letters' }).waitFor();
	await page.getByRole('button', { name: 'Got it' }).click();
	await page.getByTestId('interrupted').waitFor({ state: 'detached' });
	await close(page);
});
