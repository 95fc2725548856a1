/** What every file of browser tests has: a cluster and a browser for all of it, and no page that a test finds as another left it. */
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { launch, leave } from './browser.mjs';
import { Cluster } from './cluster.mjs';
import { FULL } from './full.mjs';

/**
 * Starts both before the first test and hands them to `ready`; ends them after the last.
 * `apart`: each node on a host of its own, between which the network can be cut; it is whole again after each test.
 */
export function suite({ nodes = 3, env = {}, apart = false }, ready) {
	let cluster, browser;
	before(async () => {
		cluster = await Cluster.start(nodes, env, { apart });
		browser = await launch({ lowCpu: !FULL });
		await ready({ cluster, browser, node: cluster.nodes[0] });
	});
	afterEach(async () => {
		cluster?.network?.heal();
		for (const page of browser?.contexts().flatMap((context) => context.pages()) ?? []) await leave(page);
	});
	after(async () => {
		await browser?.close();
		await cluster?.stop();
	});
}

/** Nothing was complained of, and nobody outside was asked: the browser's own PDF viewer is inside. */
export async function close(page) {
	assert.deepEqual(page.complaints, [], 'the page complained');
	for (const url of page.requests) assert.ok(/^(http:\/\/127\.0\.0\.1:|blob:|data:|chrome(-extension|-untrusted)?:)/.test(url), `an outside request: ${url}`);
	await leave(page);
}
