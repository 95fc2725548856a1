/**
 * Opens a page in a new browser, and prints the milliseconds from the start of the navigation until an element is drawn.
 * Usage: node first-view.mjs URL SELECTOR, or `--version` for the browser's version.
 */
import { launch } from '../harness/browser/browser.mjs';

const TIMEOUT_MS = 300_000;
const VIEWPORT = { width: 1366, height: 850 };

/** Runs in the page: notes the time after the first frame that has the element in sight. */
function watchElement(selector) {
	const check = () => {
		const box = document.querySelector(selector)?.getBoundingClientRect();
		if (box?.height > 0 && box.top < innerHeight) setTimeout(() => (globalThis.drawnAt = performance.now()));
		else requestAnimationFrame(check);
	};
	requestAnimationFrame(check);
}

async function firstView(browser, url, selector) {
	const page = await browser.newPage({ viewport: VIEWPORT });
	await page.addInitScript(watchElement, selector);
	const response = await page.goto(url, { waitUntil: 'commit', timeout: TIMEOUT_MS });
	if (!response.ok()) throw new Error(`${url} answered with ${response.status()}`);
	const drawnAt = await page.waitForFunction(() => globalThis.drawnAt, null, { polling: 100, timeout: TIMEOUT_MS });
	return drawnAt.jsonValue();
}

const [url, selector] = process.argv.slice(2);
const browser = await launch();
try {
	console.log(url === '--version' ? `Chromium ${browser.version()}` : await firstView(browser, url, selector));
} finally {
	await browser.close();
}
