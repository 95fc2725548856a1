/**
 * The clients of `clients_survive` in family.sh. The arguments are a welcome link and the API token.
 *
 * It prints a line when they are connected, waits for the file `killed`, and reports when each works again.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { statSync } from 'node:fs';
import process from 'node:process';
import { promisify } from 'node:util';
import { ALLOW, launch, open, signIn } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, uploadPhoto } from '../../harness/browser/family.mjs';
import { photo } from '../../harness/browser/photos.mjs';

const [welcome, token] = process.argv.slice(2);
const { origin } = new URL(welcome);
const S3 = ['--s3-provider=Other', `--s3-endpoint=${origin}`, '--s3-access-key-id=root', `--s3-secret-access-key=${token}`, '--ca-cert=root.pem'];

const rclone = (name, ...flags) => promisify(execFile)('rclone', [...S3, ...flags, 'copyto', 'password', `:s3:apps/${name}`]);

/** The page reads its folder again by itself, and then stores a photo. */
async function uploadOnceBack(page, picture, killedAt) {
	const isNewListing = (request) => request.url().includes('/v1/files?') && request.timing().startTime > killedAt;
	await page.waitForResponse((response) => response.ok() && isNewListing(response.request()));
	await uploadPhoto(page, 'after.jpg', picture);
}

const browser = await launch();
try {
	const anna = await open(browser, 'about:blank', { allow: [ALLOW.token] });
	await acceptWelcome(anna, welcome, 'correct horse');
	await uploadPhoto(anna, 'before.jpg', await photo(anna, { seed: 1 }));
	const picture = await photo(anna, { seed: 2 });
	await rclone('before');

	const operator = await open(browser, origin, { allow: [ALLOW.token] });
	await signIn(operator, token);
	const via = operator.getByText(/^via home\d$/);
	const first = await via.textContent();
	const offered = await operator.evaluateHandle(() => {
		const links = [];
		const collect = () => document.querySelectorAll('[data-testid=lost] a').forEach((link) => links.push(link.origin));
		new MutationObserver(collect).observe(document.body, { subtree: true, childList: true });
		return links;
	});

	console.log('connected');
	const killedAt = await eventually('the machine is killed', () => statSync('killed').mtimeMs);
	const report = async (what, work) => {
		await work;
		console.log(`measured: ${what} after ${((Date.now() - killedAt) / 1_000).toFixed(1)} s`);
	};
	await Promise.all([
		report("a member's open page has uploaded a photo", uploadOnceBack(anna, picture, killedAt)),
		report("an operator's open page shows another node", via.filter({ hasNotText: first }).waitFor()),
		report('rclone has stored a file', rclone('after')),
		report('rclone --contimeout 10s has stored a file', rclone('sooner', '--contimeout=10s'))
	]);

	assert.deepEqual(await offered.jsonValue(), [], 'the page offered an address that the certificate does not cover');
	for (const page of [anna, operator]) {
		await page.getByTestId('lost').waitFor({ state: 'detached' });
		assert.deepEqual(page.requests.filter((url) => url.startsWith('http') && new URL(url).origin !== origin), []);
		assert.deepEqual(page.complaints, []);
	}
} finally {
	await browser.close();
}
