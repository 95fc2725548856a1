/** The path of members.test.mjs in Safari's engine. It needs webkit2gtk-driver and xvfb. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { API_TOKEN, Cluster, CLUSTER_KEY } from '../../harness/browser/cluster.mjs';
import { eventually } from '../../harness/browser/eventually.mjs';
import { createUser } from '../../harness/browser/family.mjs';
import { sky } from '../../harness/browser/pictures.mjs';
import { WebKit } from '../../harness/browser/webkit.mjs';

test('in WebKit, members share 20 photos and get out of a full quota', async (context) => {
	const cluster = await Cluster.start(1, { CLUSTER_KEY, API_TOKEN });
	const page = new WebKit();
	context.after(() => page.stop());
	context.after(() => cluster.stop());
	await page.start(cluster.folder);

	function file(name, bytes) {
		writeFileSync(join(cluster.folder, name), bytes);
		return join(cluster.folder, name);
	}

	async function accept(welcome) {
		await page.goto(welcome);
		await page.type('New password', 'correct horse');
		await page.press('Continue');
		await page.see('Nothing in this folder');
	}

	const [node] = cluster.nodes;
	const bensWelcome = await createUser(node, { name: 'ben', quota_bytes: 100_000 });
	await accept(await createUser(node, { name: 'anna' }));
	await page.upload(Array.from({ length: 20 }, (_, i) => file(`IMG_${i}.png`, sky(360, 270, i))));
	await page.see('20 entries');
	await page.press('Close the uploads', 'Select IMG_0.png', 'Select all 20', 'Share selection…', 'Create link');
	const link = await eventually('the link is shown', () => page.evaluate(() => document.querySelector('[data-testid=link]').value));
	await page.press('Close', 'More actions for the selection');
	await page.picture('selection');
	await page.press('Copy to…');
	await page.type('New folder in here', 'Trip');
	await page.press('Make', 'Copy to Trip');
	await page.see('Copied 20 entries');
	await page.press('Trip', 'More actions for this folder', 'Who has access…', 'ben', 'Give access');
	await page.picture('access');
	await page.press('Done');

	await page.goto(link);
	await page.see('20 entries');
	await page.press('IMG_1.png');
	await eventually('the photo is shown', () => page.evaluate(() => document.querySelector('dialog img.loaded').naturalWidth));
	await page.picture('viewer');

	await accept(bensWelcome);
	for (const name of ['1.zip', '2.zip']) {
		await page.upload([file(name, randomBytes(60_000))]);
		await page.press('Close the uploads', `Actions for ${name}`, 'Delete', 'Dismiss');
	}
	await page.see('Delete them to upload again');
	await page.upload([file('3.zip', randomBytes(60_000))]);
	await page.see('Empty the trash, then try again');
	await page.picture('full');
	await page.press('Trash', 'Empty trash…', 'Delete for ever', 'Retry failed');
	await page.see('1 file stored');
	await page.goto(node.url);
	await page.press('Trip');
	await page.see('20 entries');
});
