/** The browsers of homes.sh. The argument is a welcome link. Chromium refuses a page whose certificate it does not trust. */
import assert from 'node:assert/strict';
import process from 'node:process';
import { ALLOW, launch, open } from '../../harness/browser/browser.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { acceptWelcome, shareFolder, uploadPhoto } from '../../harness/browser/family.mjs';
import { photo } from '../../harness/browser/photos.mjs';

const PHONE = { viewport: { width: 390, height: 844 }, isMobile: true, hasTouch: true, allow: [ALLOW.token] };

const browser = await launch();
try {
	const anna = await open(browser, 'about:blank', PHONE);
	await acceptWelcome(anna, process.argv[2], 'correct horse');
	await uploadPhoto(anna, 'lake.jpg', await photo(anna, { seed: 1 }));
	const album = await shareFolder(anna);
	assert.match(album, /^https:\/\/home\.example\.org\/share#/);

	for (const link of [album, album.replace('https:', 'http:')]) {
		const relative = await open(browser, link, PHONE);
		const picture = relative.locator('[data-row] img');
		await eventually('the photo is shown', () => picture.evaluate((image) => image.naturalWidth > 0));
		assert.match(relative.url(), /^https:/);
		assert.deepEqual(relative.complaints, []);
	}
	assert.deepEqual(anna.complaints, []);
} finally {
	await browser.close();
}
