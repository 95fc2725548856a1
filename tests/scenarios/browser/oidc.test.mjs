/** Signing in through an OpenID Connect provider, with Glewlwyd on another site than the node. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { ALLOW, nextPaint, open } from '../../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { acceptWelcome, createUser, openTab } from '../../harness/browser/family.mjs';
import { Glewlwyd } from '../../harness/browser/glewlwyd.mjs';
import { inspect, inspectIfFull } from '../../harness/browser/inspect.mjs';
import { press } from '../../harness/browser/owner.mjs';
import { close, suite } from '../../harness/browser/suite.mjs';

const PASSWORD = 'correct horse';
const PROVIDER_PASSWORD = 'battery staple';
const CLIENT_SECRET = 'a-client-secret';
const BUTTON = 'Sign in with localhost';
const REFUSALS = /status of (403|424) .*\/v1\/oidc/;

const provider = new Glewlwyd();
after(() => provider.stop());

let browser, node;
suite({ nodes: 1, env: { CLUSTER_KEY, API_TOKEN } }, async (begun) => {
	({ browser, node } = begun);
	await node.kill();
	node.env.PUBLIC_URL = node.url;
	node.start();
	await begun.cluster.settled();
	await provider.start({ redirect: `${node.url}/account`, secret: CLIENT_SECRET, users: ['zoe'], password: PROVIDER_PASSWORD });
});

async function setProvider(admin) {
	await press(admin, 'Set up…');
	assert.equal(await admin.locator('dialog pre').textContent(), `${node.url}/account`);
	await admin.getByLabel('Issuer').fill(provider.url);
	await admin.getByLabel('Client id').fill('kepler');
	await admin.getByLabel('Client secret').fill(CLIENT_SECRET);
	await press(admin, 'Save');
	await admin.getByText("get the provider's discovery document").waitFor();
	await inspect(admin, 'oidc-set');
	await admin.getByLabel('Issuer').fill(provider.issuer);
	await press(admin, 'Save');
	await admin.getByText('Each person connects it under Account').waitFor();
}

const continueAtProvider = (page) => page.getByRole('button', { name: /Continue$/ }).click();

async function signInAtProvider(page) {
	await page.getByPlaceholder('Your username').fill('zoe');
	await page.getByPlaceholder('Your password').fill(PROVIDER_PASSWORD);
	await press(page, 'OK');
	await continueAtProvider(page);
}

test('an admin sets a provider, and a user connects it and signs in through it', async () => {
	const admin = await open(browser, `${node.url}/people`, { token: API_TOKEN, allow: [REFUSALS] });
	await setProvider(admin);
	const welcomeLink = await createUser(node, { name: 'Zoë' });

	const page = await open(browser, node.url, { fresh: true, allow: [ALLOW.token, REFUSALS, new RegExp(provider.url)] });
	// Without a listener, Playwright would accept "Leave site?" unseen.
	page.on('dialog', (dialog) => {
		page.complaints.push(`the browser asked: ${dialog.type()}`);
		return dialog.accept();
	});
	await press(page, BUTTON);
	await signInAtProvider(page);
	await page.getByText('is not connected to anyone here').waitFor();
	await inspect(page, 'oidc-unknown');
	await press(page, 'Back');
	await page.getByRole('button', { name: BUTTON }).waitFor();
	await inspectIfFull(page, 'oidc-sign-in');

	await page.context().clearCookies();
	await acceptWelcome(page, welcomeLink, PASSWORD);
	await openTab(page, 'Account');
	await press(page, 'Connect…');
	await page.getByLabel('Your KeplerFS password').fill(PASSWORD);
	await inspect(page, 'oidc-connect');
	await press(page, 'Continue');
	await signInAtProvider(page);
	await page.getByText('Your password works too').waitFor();
	assert.equal(page.url(), `${node.url}/account`);
	await inspectIfFull(page, 'oidc-account');
	await admin.reload();
	await admin.getByText('is connected by Zoë').waitFor();
	await inspectIfFull(admin, 'oidc-people');

	await press(page, 'Sign out');
	await page.goto(`${node.url}/account?code=a&state=b`);
	await page.getByText('began in another tab or browser').waitFor();
	await page.goto(`${node.url}/files/Zoë/`);
	// After a sign-out the provider asks for the password again. It empties its form once it has looked up the old session.
	const lookedUp = page.waitForEvent('requestfinished', (request) => request.url().includes('/api/auth/scheme/'));
	await press(page, BUTTON);
	await lookedUp;
	await nextPaint(page);
	await signInAtProvider(page);
	await page.getByRole('button', { name: 'Upload files', exact: true }).waitFor();
	assert.equal(decodeURI(page.url()), `${node.url}/files/Zoë/`);

	await openTab(page, 'Account');
	await press(page, 'Disconnect…');
	await press(page, 'Disconnect');
	await page.getByText('Not connected.').waitFor();

	provider.stop();
	await press(page, 'Sign out');
	await press(page, BUTTON);
	await page.getByText(/^Use your password for now.*Connection refused/).waitFor();
	await press(admin, 'Remove…');
	await press(admin, 'Remove');
	await admin.getByRole('button', { name: 'Set up…' }).waitFor();
	await close(admin);
	page.requests = page.requests.filter((url) => !url.startsWith(provider.url));
	await close(page);
});
