/**
 * Measures how soon the web UI fills the first screen of a folder of 10,000 photos of 12 megapixels, and prints a table.
 *
 * The photos at the start of the folder get new CIDs before each round, so no node has their thumbnails. The others are
 * copies of one photo: they cost the listing what distinct photos would, and no disk space.
 * BENCH_PHOTOS, BENCH_ROUNDS and BENCH_PHOTO_WIDTH change the size. `make bench T=photos` runs it.
 */
import { readFileSync } from 'node:fs';
import { launch } from '../harness/browser/browser.mjs';
import { API_TOKEN, CLUSTER_KEY, Cluster } from '../harness/browser/cluster.mjs';
import { photo } from '../harness/browser/photos.mjs';

const PHOTOS = Number(process.env.BENCH_PHOTOS ?? 10_000);
const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3);
const WIDTH = Number(process.env.BENCH_PHOTO_WIDTH ?? 4000);
const HEIGHT = Math.round(WIDTH * 0.75);
/** More than a screen and the spare line below it. */
const DISTINCT = Math.min(PHOTOS, 48);
const WRITERS = 16;
const VIEWPORT = { width: 1366, height: 850 };

/** @param {number} index */
const nameOf = (index) => `photos/IMG_${String(index).padStart(6, '0')}.jpg`;

/** The same picture with a comment segment, which gives every chunk another CID. @param {Buffer} jpeg @param {number} number */
function variant(jpeg, number) {
	const comment = Buffer.alloc(4 + number + 1, ' ');
	comment.writeUInt16BE(0xfffe, 0);
	comment.writeUInt16BE(comment.length - 2, 2);
	return Buffer.concat([jpeg.subarray(0, 2), comment, jpeg.subarray(2)]);
}

/** Fills the folder with copies of one photo. @param {import('../harness/browser/cluster.mjs').Node} node @param {Buffer} jpeg */
async function fill(node, jpeg) {
	await node.put('original.jpg', jpeg, 'image/jpeg');
	let next = DISTINCT;
	const write = async () => {
		while (next < PHOTOS) {
			const response = await node.fetch('/v1/copy', { method: 'POST', body: JSON.stringify({ from: 'original.jpg', to: nameOf(next++) }) });
			const body = await response.text();
			if (!response.ok) throw new Error(`copy: ${response.status} ${body}`);
		}
	};
	await Promise.all(Array.from({ length: WRITERS }, write));
}

/** Runs in the page: signs in, and notes when every tile in sight has its thumbnail. @param {string} token */
function watchTiles(token) {
	localStorage.setItem('kepler.token', JSON.stringify(token));
	globalThis.filled = new Promise((resolve, reject) => {
		const check = () => {
			const tiles = [...document.querySelectorAll('[data-testid=grid] [data-row]')].filter((tile) => tile.getBoundingClientRect().top < innerHeight);
			if (tiles.length > 0 && tiles.every((tile) => tile.querySelector('img')?.naturalWidth > 0)) resolve({ ms: performance.now(), tiles: tiles.length });
			else if (performance.now() > 120_000) reject(new Error('the screen did not fill within two minutes'));
			else requestAnimationFrame(check);
		};
		check();
	});
}

/** Opens the folder in a new tab; the time runs from the start of the navigation. @returns {Promise<{ ms: number, tiles: number }>} */
async function firstScreen(context, url) {
	const page = await context.newPage();
	await page.addInitScript(watchTiles, API_TOKEN);
	await page.goto(url, { waitUntil: 'commit' });
	const result = await page.evaluate(() => globalThis.filled);
	await page.close();
	return result;
}

/** @param {number[]} values */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/** @param {number} pid */
const peakMiB = (pid) => Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]) / 1024;

const browser = await launch();
let cluster;
try {
	cluster = await Cluster.start(3, { CLUSTER_KEY, API_TOKEN });
	const [node] = cluster.nodes;
	const painter = await browser.newPage();
	const jpeg = await photo(painter, { seed: 1, width: WIDTH, height: HEIGHT, grain: 0.12 });
	await painter.close();
	console.error(`storing ${PHOTOS} photos`);
	await fill(node, jpeg);

	const url = `${node.url}/files/photos`;
	const results = { 'cold: no thumbnails yet, empty browser cache': [], 'warm: the same browser again': [], 'another browser, thumbnails on the node': [] };
	const [cold, warm, other] = Object.values(results);
	for (let round = 0; round < ROUNDS; round += 1) {
		for (let index = 0; index < DISTINCT; index += 1) await node.put(nameOf(index), variant(jpeg, round * DISTINCT + index), 'image/jpeg', '?durability=all');
		const [first, second] = [await browser.newContext({ viewport: VIEWPORT }), await browser.newContext({ viewport: VIEWPORT })];
		cold.push(await firstScreen(first, url));
		warm.push(await firstScreen(first, url));
		other.push(await firstScreen(second, url));
		await Promise.all([first.close(), second.close()]);
	}

	console.log(`\n${PHOTOS.toLocaleString('en')} photos of ${WIDTH} x ${HEIGHT} and ${(jpeg.length / 1e6).toFixed(1)} MB; ${cold[0].tiles} tiles in a window of ${VIEWPORT.width} x ${VIEWPORT.height}.\n`);
	console.log('| first screen, from the start of the navigation | median, ms | each round |\n| --- | --- | --- |');
	for (const [what, rounds] of Object.entries(results)) {
		const times = rounds.map(({ ms }) => Math.round(ms));
		console.log(`| ${what} | ${median(times)} | ${times.join(', ')} |`);
	}
	console.log(`\nPeak resident memory of the node that made the thumbnails: ${peakMiB(node.child.pid).toFixed(0)} MiB.`);
} finally {
	await browser.close();
	await cluster?.stop();
}
