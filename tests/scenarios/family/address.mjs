/**
 * The browser of address.sh. The arguments are the cluster's local address, the first machine's, and the API token.
 *
 * It reads the names of faults, and creates the files `tab-FAULT` and `bookmark-FAULT` when those work again.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { ALLOW, launch, open } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, addPerson } from '../../harness/browser/family.mjs';

const [url, numericUrl, token] = process.argv.slice(2);

/**
 * The owner ends the first run at a machine's number, arrives at the local name with a home-only key, and invites anna.
 *
 * @param {import('playwright-core').Browser} browser
 * @returns {Promise<string>} her welcome link
 */
async function invite(browser) {
	const page = await open(browser, `${numericUrl}/settings/setup?step=end`, { token });
	const sent = [];
	page.on('request', (request) => request.url().startsWith(url) && sent.push(request.headers().authorization));
	await page.getByText(`Bookmark ${url}`).waitFor();
	await page.getByRole('link', { name: 'Open your files' }).click();
	await page.getByRole('button', { name: 'Upload files', exact: true }).waitFor();
	assert.equal(page.url(), `${url}/files/`);
	assert.match([...new Set(sent.filter(Boolean))].join(), /^Bearer KPATHOME\w+\.\w+$/);
	const welcome = await addPerson(page, 'anna');
	await page.context().close();
	return welcome;
}

/**
 * @param {import('playwright-core').Page} page
 * @returns {Promise<string>} the name and password for WebDAV
 */
async function connectDrive(page) {
	await page.goto(`${url}/connect`);
	await page.getByText('If it does not open').click();
	await page.getByTestId('numeric').filter({ hasText: numericUrl }).waitFor();
	await page.getByTestId('reach').filter({ hasText: 'Works at home only' }).waitFor();
	await page.getByRole('button', { name: 'Get a user name and password' }).first().click();
	await page.getByLabel('Name of the app').fill('drive');
	await page.getByRole('button', { name: 'Create key' }).click();
	await page.getByRole('button', { name: 'Done' }).waitFor();
	const [address, name, password] = await page.getByRole('dialog').locator('pre').allTextContents();
	assert.equal(address, `${url}/dav/`);
	assert.match(name, /^KPATHOME/);
	return `${name}:${password}`;
}

/**
 * Waits until a page lists the file that was saved after the fault.
 *
 * @param {import('playwright-core').Page} page
 * @param {'tab' | 'bookmark'} client
 * @param {string} fault
 */
async function reportOnceListed(page, client, fault) {
	await page.getByRole('link', { name: `machine-${fault}`, exact: true }).waitFor();
	writeFileSync(`${client}-${fault}`, '');
}

/**
 * @param {import('playwright-core').BrowserContext} context
 * @param {string} fault
 */
async function openBookmark(context, fault) {
	const page = await context.newPage();
	await eventually('the bookmark opens', () => page.goto(url));
	await reportOnceListed(page, 'bookmark', fault);
	await page.close();
}

const browser = await launch();
try {
	const welcome = await invite(browser);
	// Tall enough to list every file.
	const tab = await open(browser, 'about:blank', { allow: [ALLOW.token], viewport: { width: 1366, height: 2400 } });
	await acceptWelcome(tab, welcome, 'correct horse');
	writeFileSync('app-key', await connectDrive(tab));
	await tab.goto(url);
	await tab.getByRole('button', { name: 'Upload files', exact: true }).waitFor();
	writeFileSync('tab-none', '');

	for await (const fault of createInterface({ input: process.stdin })) {
		await Promise.all([reportOnceListed(tab, 'tab', fault), openBookmark(tab.context(), fault)]);
	}
	assert.deepEqual(tab.requests.filter((request) => request.startsWith('http') && new URL(request).origin !== url), []);
	assert.deepEqual(tab.complaints, []);
} finally {
	await browser.close();
}
