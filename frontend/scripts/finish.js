/**
 * Makes the build what the node serves: no inline script, everything compressed once and for all.
 *
 * The node's content security policy allows scripts from files alone, so the few lines that start the
 * app move into a file of their own, hashed like the others. Fails if the first page load, which contains
 * every screen, or the libraries that are loaded on demand have grown beyond their budgets, or if the build
 * uses something that the oldest supported Safari lacks.
 */
import { createHash } from 'node:crypto';
import { readFileSync, readdirSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';
import { missingInScript, missingInStyles, OLDEST_SAFARI } from './safari.js';

const BUILD = new URL('../build/', import.meta.url).pathname;
/** Bytes after compression. */
const FIRST_LOAD_BUDGET = 200_000;
const ON_DEMAND_BUDGET = 100_000;
/** The assets of src/lib/content/libraries.ts. */
const ON_DEMAND = /\.mjs$/;
const COMPRESSED = /\.(m?js|css|html|svg|json|txt|webmanifest)$/;

// Cargo looks at this file's time to see that there is something new to embed. Before the page is
// written, whose time says to make that it is newer than its sources.
const now = new Date();
utimesSync(new URL('../svelte.config.js', import.meta.url), now, now);

const page = join(BUILD, 'index.html');
let html = readFileSync(page, 'utf8');
const scripts = [...html.matchAll(/<script>([\s\S]*?)<\/script>/g)];
if (scripts.length !== 1) throw new Error(`index.html has ${scripts.length} inline scripts, not one`);
const [whole, start = ''] = /** @type {RegExpMatchArray} */ (scripts[0]);
const tooOld = `This browser is too old for this page. Update it, or on an iPhone or iPad, install iOS ${OLDEST_SAFARI} or later.`;
const code = `if (window.HTMLDialogElement) {${start}} else document.body.textContent = ${JSON.stringify(tooOld)};`;
const hash = createHash('sha256').update(code).digest('base64url').slice(0, 8);
writeFileSync(join(BUILD, `_app/immutable/boot.${hash}.js`), code.trim());
html = html.replace(whole, () => `<script src="/_app/immutable/boot.${hash}.js"></script>`);
if (/\sstyle=|\son\w+=/.test(html)) throw new Error('index.html has inline styles or handlers');
writeFileSync(page, html);

// Inline styles are allowed by their hash alone: one that is not the router's would not be applied.
const bundle = readdirSync(join(BUILD, '_app/immutable')).find((name) => /^bundle.*\.js$/.test(name));
const styles = readFileSync(join(BUILD, '_app/immutable', bundle ?? ''), 'utf8').matchAll(/[^:\w]style="([^"]*)"/g);
const policy = readFileSync(new URL('../../node/http/src/assets.rs', import.meta.url), 'utf8');
for (const [, style = ''] of styles) {
	const allowed = `sha256-${createHash('sha256').update(style).digest('base64')}`;
	if (!policy.includes(allowed)) throw new Error(`the node's policy does not allow style="${style}": ${allowed}`);
}

/** @param {string} folder @returns {string[]} */
const walk = (folder) =>
	readdirSync(folder, { withFileTypes: true }).flatMap((entry) =>
		entry.isDirectory() ? walk(join(folder, entry.name)) : [join(folder, entry.name)]
	);

let [firstLoad, onDemand] = [0, 0];
for (const path of walk(BUILD)) {
	if (!COMPRESSED.test(path)) continue;
	const bytes = readFileSync(path);
	const missing = /\.m?js$/.test(path) ? missingInScript(String(bytes)) : path.endsWith('.css') ? missingInStyles(String(bytes)) : [];
	if (missing.length > 0) throw new Error(`Safari ${OLDEST_SAFARI} lacks what ${path} uses: ${missing.join(', ')}. See scripts/safari.js`);
	const br = brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 11 } });
	const gz = gzipSync(bytes, { level: 9 });
	if (br.length < bytes.length) writeFileSync(`${path}.br`, br);
	if (gz.length < bytes.length) writeFileSync(`${path}.gz`, gz);
	if (ON_DEMAND.test(path)) onDemand += Math.min(br.length, bytes.length);
	else firstLoad += Math.min(br.length, bytes.length);
}
console.log(`compressed: ${firstLoad} bytes in the first load, ${onDemand} on demand`);
if (firstLoad > FIRST_LOAD_BUDGET) throw new Error(`the first load is over its budget of ${FIRST_LOAD_BUDGET} bytes`);
if (onDemand > ON_DEMAND_BUDGET) throw new Error(`the on-demand libraries are over their budget of ${ON_DEMAND_BUDGET} bytes`);
