/** The trash, a folder's past, snapshots and the history policy in a browser. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, Cluster } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { act, row, stored } from '../../harness/browser/files.mjs';
import { inspect } from '../../harness/browser/inspect.mjs';
import { photo } from '../../harness/browser/photos.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

let browser, node;
suite({ nodes: 1, env: { API_TOKEN } }, (begun) => ({ browser, node } = begun));

const dialog = (page) => page.getByRole('dialog');
const button = (within, name) => within.getByRole('button', { name, exact: true });
const link = (within, name) => within.getByRole('link', { name, exact: true });
const remove = (name, token = API_TOKEN) => node.fetch(`/v1/files/${name}`, { method: 'DELETE', headers: { Authorization: `Bearer ${token}` } });

/** The files below a folder, with their texts. */
async function contents(prefix) {
	const files = (await node.json(`/v1/files?prefix=${encodeURIComponent(prefix)}`)).files.filter(({ name }) => !name.endsWith('/'));
	return Object.fromEntries(await Promise.all(files.map(async ({ name }) => [name.slice(prefix.length), String(await stored(node, name))])));
}

const visit = (path, token = API_TOKEN, allow = []) => open(browser, node.url + path, { allow, token });

test('the trash holds what any client has deleted; a family member restores from it, and an admin empties it', async () => {
	const grants = ['read', 'write'].map((right) => ({ right, on: 'home/' }));
	const { id, secret } = await (await node.fetch('/v1/keys', { method: 'POST', body: JSON.stringify({ name: 'Tablet', grants }) })).json();
	const token = `${id}.${secret}`;
	for (const name of ['list.txt', 'trip/day1.txt', 'trip/day2.txt', 'secret.txt', 'junk.txt']) {
		await node.put(`home/${name}`, `text of ${name}`, 'text/plain');
		await remove(`home/${name}`, token);
	}

	let page = await visit('/files/home', token);
	await link(page, 'Trash').click();
	await button(row(page, 'home/list.txt'), 'list.txt').click();
	await dialog(page).locator('[translate=no]', { hasText: 'text of list.txt' }).waitFor();
	assert.equal(await button(page, 'Empty trash…').count(), 0);
	await button(dialog(page), 'Restore').click();
	await row(page, 'home/list.txt').waitFor({ state: 'detached' });
	await act(page, 'home/trip/day1.txt', 'Only this folder');
	await page.getByRole('heading', { name: 'Trash of trip' }).waitFor();
	await button(page, 'Restore all…').click();
	await dialog(page).getByText(/^2 files .*will come back/).waitFor();
	await button(dialog(page), 'Restore').click();
	await link(page, 'Open the folder').click();
	await page.getByRole('table').getByText('day2.txt').waitFor();
	await close(page);

	page = await visit('/files/home?trash');
	await row(page, 'home/secret.txt').getByText(/by Tablet/).waitFor();
	await inspect(page, 'trash', { coveredBy: 'history' });
	await act(page, 'home/secret.txt', 'Delete for ever…');
	assert.equal(await dialog(page).getByRole('heading').locator('[translate=no]').innerText(), 'secret.txt');
	await button(dialog(page), 'Delete for ever').click();
	await row(page, 'home/secret.txt').waitFor({ state: 'detached' });
	assert.deepEqual((await node.json('/v1/trash?prefix=home/')).files.map(({ name }) => name), ['home/junk.txt']);
	await button(page, 'Empty trash…').click();
	await button(dialog(page), 'Delete for ever').click();
	await page.getByText('The trash is empty').waitFor();
	assert.deepEqual(await contents('home/'), { 'list.txt': 'text of list.txt', 'trip/day1.txt': 'text of trip/day1.txt', 'trip/day2.txt': 'text of trip/day2.txt' });
	await close(page);
});

test('the menu of a deleted file restores it', async () => {
	await node.put('menu/letter.txt', 'dear', 'text/plain');
	await remove('menu/letter.txt');
	const page = await visit('/files/menu?trash');
	await act(page, 'menu/letter.txt', 'Restore');
	assert.equal(await page.getByText('letter.txt is back').locator('[translate=no]').innerText(), 'letter.txt');
	assert.deepEqual(await contents('menu/'), { 'letter.txt': 'dear' });
	await close(page);
});

test('a deleted folder of photos is one row of the trash, and its restore ends only by "Stop"', async () => {
	const page = await visit('/files/album?trash');
	await page.getByText('The trash is empty').waitFor();
	const jpeg = await photo(page, { seed: 3, width: 160, height: 120 });
	for (const name of ['cover.jpg', ...Array.from({ length: 12 }, (_, i) => `2025/Summer/IMG_${i}.jpg`)]) {
		await node.put(`album/${name}`, jpeg, 'image/jpeg');
		await remove(`album/${name}`);
	}
	await row(page, 'album/2025/Summer/').getByText('12 files, last deleted').waitFor();
	await eventually('it has a thumbnail', () => row(page, 'album/cover.jpg').locator('img').evaluate((img) => img.naturalWidth === 160));
	await inspect(page, 'trash-photos');
	await page.getByLabel('Filter by name').fill('img_7');
	await row(page, 'album/2025/Summer/IMG_7.jpg').waitFor();
	await page.getByLabel('Filter by name').fill('');

	// A restore that gets no answer.
	await page.route('**/v1/restore', (route) => (route.request().postDataJSON().dry_run ? route.fallback() : undefined));
	await button(page, 'Restore Summer').click();
	await button(dialog(page), 'Restore').click();
	await dialog(page).getByRole('progressbar', { name: 'Restoring' }).waitFor();
	for (let presses = 0; presses < 3; presses += 1) await page.keyboard.press('Escape');
	await button(dialog(page), 'Stop').click();
	await page.getByText('The restore was stopped.').waitFor();
	await page.unrouteAll({ behavior: 'ignoreErrors' });

	await button(page, 'Restore Summer').click();
	await button(dialog(page), 'Restore').click();
	await dialog(page).getByText('The restore is finished.').waitFor();
	assert.equal(Object.keys(await contents('album/')).length, 12);
	await link(page, 'the folder as it was just before').click();
	await button(page, 'Restore this folder…').click();
	await dialog(page).getByText('12 files added since will be deleted').waitFor();
	await close(page);
});

test('the overview leads to the history, where an admin deletes a snapshot and frees the space', async () => {
	await node.put('report.txt', 'draft', 'text/plain');
	const page = await visit('/');
	await link(page, 'Details').click();
	await page.getByRole('link', { name: /^History: / }).click();
	await page.getByLabel('Name of the new snapshot').fill('everything');
	await button(page, 'Take a snapshot').click();
	await link(page, 'everything').click();
	await row(page, 'report.txt').waitFor();
	await node.put('report.txt', 'final', 'text/plain');
	await link(page, 'Another time').click();
	await button(page, 'Delete the snapshot everything').click();
	await button(dialog(page), 'Delete for ever').click();
	await link(page, 'everything').waitFor({ state: 'detached' });
	await button(page, 'Free this space…').click();
	await button(dialog(page), 'Delete for ever').click();
	await dialog(page).waitFor({ state: 'detached' });
	assert.deepEqual((await node.json('/v1/versions/report.txt')).versions.map(({ head }) => head), [true]);
	await close(page);
});

test('a folder goes back to a snapshot after a preview, and that restore is undone', async () => {
	const before = { 'letter.txt': 'Dear all', 'same.txt': 'same', 'taxes/2025.txt': 'sums' };
	for (const [name, text] of Object.entries(before)) await node.put(`work/${name}`, text, 'text/plain');
	const page = await visit('/files/work');
	await link(page, 'History').click();
	await page.getByLabel('Name of the new snapshot').fill('all good');
	await button(page, 'Take a snapshot').click();
	await link(page, 'all good').waitFor();
	await node.put('work/letter.txt', 'encrypted', 'text/plain');
	await node.put('work/pay.txt', 'pay up', 'text/plain');
	await remove('work/taxes/2025.txt');
	const damaged = await contents('work/');
	await page.reload();
	await page.getByText('Up to 12 B in 2 earlier versions').waitFor();
	await inspect(page, 'history');

	await link(page, 'all good').click();
	await button(row(page, 'work/letter.txt'), 'letter.txt').click();
	await dialog(page).getByText('Dear all').waitFor();
	await page.keyboard.press('Escape');
	await inspect(page, 'past');
	await button(page, 'Restore this folder…').click();
	for (const text of ['1 file will come back', '1 file will change back', '1 file added since will be deleted', 'pay.txt']) await dialog(page).getByText(text).waitFor();
	await inspect(page, 'restore');
	assert.deepEqual(await contents('work/'), damaged, 'a preview changes nothing');
	await button(dialog(page), 'Restore').click();
	await dialog(page).getByText('The restore is finished.').waitFor();
	assert.deepEqual(await contents('work/'), before);

	await link(page, 'the folder as it was just before').click();
	await row(page, 'work/pay.txt').waitFor();
	await button(page, 'Restore this folder…').click();
	await button(dialog(page), 'Restore').click();
	await dialog(page).getByText('The restore is finished.').waitFor();
	assert.deepEqual(await contents('work/'), damaged);
	await close(page);
});

test('a file of a chosen time is restored as a copy, and a time before the history is refused', async () => {
	const { created_at } = await node.put('diary/today.txt', 'morning', 'text/plain');
	// The input takes whole seconds, and drops them from its text if they are zero.
	const time = new Date(Date.parse(created_at) + 1_000);
	time.setSeconds(time.getSeconds() || 1, 0);
	const page = await visit('/files/diary?history', API_TOKEN, [/status of 400 /]);
	await eventually('the time has passed', () => Date.now() > time.getTime());
	await node.put('diary/today.txt', 'evening', 'text/plain');
	await page.getByLabel('Date and time').fill('2001-01-01T10:00');
	await button(page, 'Show').click();
	await page.getByText('Choose a time after').waitFor();
	await page.getByLabel('Date and time').fill(time.toLocaleString('sv').replace(' ', 'T'));
	await button(page, 'Show').click();
	await button(page, 'Restore today.txt').click();
	await dialog(page).getByLabel('Restore as a copy').check();
	await dialog(page).getByText('1 file will come back').waitFor();
	await button(dialog(page), 'Restore').click();
	await link(page, 'Open the file').click();
	await page.getByTestId('preview').getByText('morning').waitFor();
	assert.deepEqual(Object.values(await contents('diary/')), ['morning', 'evening']);
	await page.goto(`${node.url}/files/diary?at=2001-01-01`);
	await page.getByText('does not reach back that far').waitFor();
	await close(page);
});

test('while history is off the pages say so, a single file still comes back, and an admin turns it on', async (t) => {
	const cluster = await Cluster.start(1, { HISTORY_DAYS: '0' });
	t.after(() => cluster.stop());
	const [plain] = cluster.nodes;
	await plain.put('a.txt', 'kept', 'text/plain');
	const page = await open(browser, `${plain.url}/files/`);
	await act(page, 'a.txt', 'Delete');
	await button(page, 'Undo').click();
	await page.getByText('a.txt is back').waitFor();
	await plain.fetch('/v1/files/a.txt', { method: 'DELETE' });
	await link(page.getByRole('main'), 'Trash').click();
	await page.getByText('History is off.').waitFor();
	await inspect(page, 'history-off');
	await page.getByLabel('Name of a file').fill('a.txt');
	await button(page, 'Look for it').click();
	await page.getByRole('button', { name: /^Restore the version/ }).first().click();
	await page.getByTestId('preview').getByText('kept').waitFor();

	await link(page, 'History of this folder').click();
	await button(page, 'Turn on history…').click();
	await dialog(page).getByLabel('Days to keep deleted').fill('30');
	await button(dialog(page), 'Save').click();
	await page.getByRole('region', { name: 'What is kept' }).getByText('30 days').waitFor();
	assert.equal((await plain.json('/v1/history')).keep_secs, 30 * 86_400);
	await close(page);
});

test('the past names a file that is not exact, and versions follow a rename', async () => {
	const post = async (path, body) => (await node.fetch(path, { method: 'POST', body: JSON.stringify(body) })).text();
	for (const text of ['draft', 'lost']) await node.put('gaps/a.txt', text, 'text/plain');
	const [lost] = (await node.json('/v1/versions/gaps/a.txt')).versions;
	await node.put('gaps/a.txt', 'damaged', 'text/plain');
	await post('/v1/purge', { name: 'gaps/a.txt', version: lost.version });
	await post('/v1/move', { from: 'gaps/a.txt', to: 'gaps/b.txt' });

	const page = await visit(`/files/gaps?at=${encodeURIComponent(lost.created_at)}`);
	await page.getByText('1 item could not be shown exactly.').waitFor();
	await row(page, 'gaps/a.txt').getByText(/An older version/).waitFor();
	await link(page, 'Back to today').click();
	await page.getByRole('table').getByText('b.txt').click();
	await page.getByText(/5 B, as gaps\/a\.txt/).waitFor();
	await close(page);
});
