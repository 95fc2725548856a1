/** Checks a screen at desktop and phone size. With PICTURES=1 it also saves screenshots in target/pictures. */
import assert from 'node:assert/strict';
import { axe, nextPaint, violations } from './browser.mjs';
import { FULL } from './full.mjs';

const FOLDER = new URL('../../../target/pictures/', import.meta.url).pathname;
const THOROUGH = FULL || !!process.env.PICTURES;
const SIZES = { desktop: { width: 1280, height: 800 }, phone: { width: 360, height: 740 } };
/** The rules whose results depend on the layout. */
const LAYOUT_RULES = { type: 'rule', values: ['target-size', 'scrollable-region-focusable', 'button-name', 'link-name'] };

/** Runs in the page. The texts of the buttons and tiles that overflow themselves, or the window, card or dialog that they are in. */
function cutOffControls() {
	const isCutOff = (control) => {
		const box = control.getBoundingClientRect();
		const frame = (control.parentElement.closest('dialog, .card') ?? document.documentElement).getBoundingClientRect();
		return box.width > 1 && (control.scrollWidth > control.clientWidth + 1 || box.left < frame.left - 1 || box.right > frame.right + 1);
	};
	return [...document.querySelectorAll('.button:not(.skip), a.card, .tiles > *')].filter(isCutOff).map((control) => control.textContent.trim() || control.ariaLabel);
}

/**
 * Asserts that the page has no accessibility violation and fits both sizes. The dark theme is checked with FULL=1 or PICTURES=1.
 *
 * @param {import('playwright-core').Page} page
 * @param {string} name
 * @param {{ coveredBy?: string }} options The test file that inspects the same screen. Without FULL=1, only the fit is then checked.
 */
export async function inspect(page, name, { coveredBy } = {}) {
	const before = page.viewportSize();
	const found = [];
	for (const [size, viewport] of Object.entries(SIZES)) {
		await page.setViewportSize(viewport);
		await nextPaint(page);
		if (THOROUGH || !coveredBy) {
			const failures = size === 'desktop' ? await violations(page, { bothThemes: THOROUGH }) : await axe(page, LAYOUT_RULES);
			found.push(...failures.map((violation) => `${size}: ${violation}`));
		}
		const overflow = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
		if (overflow > 0) found.push(`${size}: ${overflow} pixels too wide`);
		for (const text of await page.evaluate(cutOffControls)) found.push(`${size}: "${text}" is cut off`);
		for (const colorScheme of process.env.PICTURES ? ['dark', 'light'] : []) {
			await page.emulateMedia({ colorScheme });
			await page.screenshot({ path: `${FOLDER}${name}-${size}-${colorScheme}.png` });
		}
	}
	await page.setViewportSize(before);
	assert.deepEqual(found, [], name);
}

/** Inspects the page only with FULL=1 or PICTURES=1. */
export const inspectIfFull = (page, name) => THOROUGH && inspect(page, name);
