/** The second factor, with oathtool as the authenticator app. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { ALLOW, open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { demand } from '../../harness/browser/demand.mjs';
import { acceptWelcome, createUser, openTab } from '../../harness/browser/family.mjs';
import { inspect, inspectIfFull } from '../../harness/browser/inspect.mjs';
import { press } from '../../harness/browser/owner.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const OATHTOOL = demand('oathtool');
const PASSWORD = 'correct horse';
const APP_CODE = 'Code from your authenticator app';

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, (begun) => ({ browser, node } = begun));

const codeAt = (time, seed) => execFileSync(OATHTOOL, ['--totp', '--base32', '--now', time, seed], { encoding: 'utf8' }).trim();

/** Fills the dialog in, and returns the seed. `check` may look at the dialog. */
async function turnOn(page, check = async () => {}) {
	await press(page, 'Turn on…');
	await page.getByRole('img', { name: 'QR code of the setup key' }).waitFor();
	await check();
	const seed = await page.locator('dialog pre').textContent();
	const uri = await page.getByRole('link', { name: 'open the app on this device' }).getAttribute('href');
	assert.match(uri, new RegExp(`^otpauth://totp/.*secret=${seed.replaceAll(' ', '')}`));
	await page.getByLabel('Your password').fill(PASSWORD);
	await page.getByLabel(APP_CODE).fill(codeAt('now', seed));
	await press(page, 'Turn on');
	await page.getByRole('dialog', { name: 'Save your recovery codes' }).waitFor();
	return seed;
}

async function signOutAndEnterPassword(page) {
	await press(page, 'Sign out');
	await enterPassword(page);
}

async function enterPassword(page) {
	await page.getByLabel('Name').fill('Zoë');
	await page.getByLabel('Password').fill(PASSWORD);
	await press(page, 'Sign in');
}

async function enterRecoveryCode(page, code) {
	await press(page, 'Use a recovery code');
	await page.getByLabel('Recovery code').fill(code);
}

test('a second factor is turned on, asked for at each sign-in, turned off, and removed by an admin or a reset', async () => {
	const page = await open(browser, 'about:blank', { allow: [ALLOW.token] });
	const homeFolder = page.getByRole('button', { name: 'Upload files', exact: true });
	await acceptWelcome(page, await createUser(node, { name: 'Zoë' }), PASSWORD);
	await openTab(page, 'Account');
	const seed = await turnOn(page, () => inspect(page, 'factor-enable'));
	await page.keyboard.press('Escape');
	await inspectIfFull(page, 'factor-recovery-codes');
	const recoveryCodes = (await page.locator('dialog pre').textContent()).split('\n');
	const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Download')]);
	assert.ok((await readFile(await download.path(), 'utf8')).includes(recoveryCodes.join('\n')));
	await press(page, 'I have saved them');

	await signOutAndEnterPassword(page);
	await page.getByLabel(APP_CODE).and(page.locator(':focus')).fill(codeAt('5 minutes', seed));
	await press(page, 'Sign in');
	await page.getByText('Check your phone’s clock').waitFor();
	await inspect(page, 'factor-sign-in');
	// The current code was used to turn it on.
	await page.getByLabel(APP_CODE).fill(codeAt('30 seconds', seed));
	await press(page, 'Sign in');
	await homeFolder.waitFor();

	const welcome = await (await node.fetch('/v1/welcomes', { method: 'POST', body: JSON.stringify({ user: 'Zoë' }) })).json();
	await page.goto(`${node.url}/#welcome=${welcome.code}&user=Zoë`);
	await page.getByLabel('New password').fill(PASSWORD);
	await press(page, 'Continue');
	await enterRecoveryCode(page, recoveryCodes[0]);
	await inspectIfFull(page, 'factor-welcome');
	await press(page, 'Continue');
	await homeFolder.waitFor();

	await openTab(page, 'Account');
	await page.getByText('9 recovery codes left').waitFor();
	await inspectIfFull(page, 'factor-account');
	await press(page, 'Turn off…');
	await page.getByLabel('Your password').fill(PASSWORD);
	await enterRecoveryCode(page, recoveryCodes[1]);
	await inspectIfFull(page, 'factor-disable');
	await press(page, 'Turn off');
	await turnOn(page);
	await press(page, 'I have saved them');

	await signOutAndEnterPassword(page);
	await page.getByLabel(APP_CODE).waitFor();
	await press(page, 'Sign in');
	await page.getByText('Enter your second factor too.').waitFor();

	const admin = await open(browser, `${node.url}/people`, { token: API_TOKEN });
	const badge = admin.getByText('second factor', { exact: true });
	await badge.waitFor();
	await inspectIfFull(admin, 'factor-people');
	await press(admin, 'Actions for Zoë');
	await admin.getByRole('menuitem', { name: 'Remove second factor…' }).click();
	await inspectIfFull(admin, 'factor-remove');
	await press(admin, 'Remove second factor');
	await badge.waitFor({ state: 'detached' });
	// The form that asked for the code is still open.
	await press(page, 'Sign in');
	await homeFolder.waitFor();
	await close(admin);

	await openTab(page, 'Account');
	await turnOn(page);
	await press(page, 'I have saved them');
	await press(page, 'Sign out');
	assert.equal((await node.fetch('/v1/key-reset', { method: 'POST', body: JSON.stringify({ generation: 0 }) })).status, 200);
	await enterPassword(page);
	await page.getByText('Your second factor was removed').waitFor();
	await press(page, 'Set it up');
	await page.getByRole('button', { name: 'Turn on…' }).waitFor();
	await close(page);
});
