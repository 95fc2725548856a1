/** Uploads a folder of files in the web UI, and prints the seconds that it took. Usage: KEPLER_TOKEN=… node upload.mjs URL FOLDER */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { launch, open } from '../harness/browser/browser.mjs';

const TIMEOUT_MS = 600_000;

/** Runs in the page: measures from the choice of the files until the dock shows the result. */
function watchUploads() {
	const onChoice = () => {
		const began = performance.now();
		setInterval(() => {
			const title = document.querySelector('[data-testid=uploads] h2')?.textContent;
			if (title && !title.startsWith('Uploading')) globalThis.result ??= { title, seconds: (performance.now() - began) / 1000 };
		}, 20);
	};
	document.addEventListener('change', onChoice, { capture: true, once: true });
}

const [url, folder] = process.argv.slice(2);
const browser = await launch();
try {
	const page = await open(browser, `${url}/files/browser`, { token: process.env.KEPLER_TOKEN });
	await page.getByTestId('empty').waitFor();
	await page.evaluate(watchUploads);
	await page.getByTestId('folder-input').setInputFiles(folder);
	const result = await page.waitForFunction(() => globalThis.result, null, { polling: 500, timeout: TIMEOUT_MS });
	const { title, seconds } = await result.jsonValue();
	assert.match(title, new RegExp(`^${readdirSync(folder).length.toLocaleString('en')} files? stored$`));
	console.log(seconds);
} finally {
	await browser.close();
}
