/** Chromium dressed as the oldest supported iPhone: its size and name, and without the APIs that came later. */
import { missingApis } from '../../../frontend/scripts/safari.js';
import { open } from './browser.mjs';

const USER_AGENT = 'Mozilla/5.0 (iPhone; CPU iPhone OS 15_4 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/15.4 Mobile/15E148 Safari/604.1';

export async function openIphone(browser, allow) {
	const page = await open(browser, 'about:blank', { viewport: { width: 360, height: 740 }, hasTouch: true, isMobile: true, userAgent: USER_AGENT, allow });
	await page.addInitScript((names) => {
		for (const [owner, member] of names.map((name) => name.split('.'))) {
			if (member === undefined) delete globalThis[owner];
			else if (Object.hasOwn(globalThis[owner] ?? {}, member)) delete globalThis[owner][member];
			else delete globalThis[owner]?.prototype?.[member];
		}
	}, missingApis());
	return page;
}
