/**
 * Makes the build what the node serves: no inline script, everything compressed once and for all.
 *
 * The node's content security policy allows scripts from files alone, so the few lines that start the
 * app move into a file of their own, hashed like the others. Fails if a guest's or a member's first load,
 * the owner's pages, the guide or the libraries that are loaded on demand have grown beyond their budgets, or if the build
 * uses something that the oldest supported Safari lacks.
 */
import { createHash } from 'node:crypto';
import { readFileSync, readdirSync, utimesSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';
import { missingInScript, missingInStyles, OLDEST_SAFARI } from './safari.js';

const BUILD = new URL('../build/', import.meta.url).pathname;
/** Bytes with gzip, because browsers accept Brotli only over https. */
const BUDGETS = { firstLoad: 200_000, ownerPages: 100_000, libraries: 100_000, guide: 250_000 };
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

const policy = readFileSync(new URL('../../node/http/src/assets.rs', import.meta.url), 'utf8');

/**
 * Inline styles are allowed by their hash alone: one that is not the router's would not be applied.
 * @param {string} script
 */
function checkInlineStyles(script) {
	for (const [, style = ''] of script.matchAll(/[^:\w]style="([^"]*)"/g)) {
		const allowed = `sha256-${createHash('sha256').update(style).digest('base64')}`;
		if (!policy.includes(allowed)) throw new Error(`the node's policy does not allow style="${style}": ${allowed}`);
	}
}

/** @param {string} folder @returns {string[]} */
const walk = (folder) =>
	readdirSync(folder, { withFileTypes: true }).flatMap((entry) =>
		entry.isDirectory() ? walk(join(folder, entry.name)) : [join(folder, entry.name)]
	);

/**
 * The page names every file that its script needs to start. See scripts/chunks.js and src/lib/content/libraries.ts for the others.
 * @param {string} name
 */
function partOf(name) {
	if (html.includes(name)) return 'firstLoad';
	if (name.startsWith('owner.')) return 'ownerPages';
	return name.endsWith('.mjs') ? 'libraries' : 'firstLoad';
}

const sizes = { firstLoad: 0, ownerPages: 0, libraries: 0, guide: 0 };
for (const path of walk(BUILD)) {
	if (!COMPRESSED.test(path)) continue;
	const bytes = readFileSync(path);
	if (path.endsWith('.js')) checkInlineStyles(String(bytes));
	const missing = /\.m?js$/.test(path) ? missingInScript(String(bytes)) : path.endsWith('.css') ? missingInStyles(String(bytes)) : [];
	if (missing.length > 0) throw new Error(`Safari ${OLDEST_SAFARI} lacks what ${path} uses: ${missing.join(', ')}. See scripts/safari.js`);
	const br = brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 11 } });
	const gz = gzipSync(bytes, { level: 9 });
	if (br.length < bytes.length) writeFileSync(`${path}.br`, br);
	if (gz.length < bytes.length) writeFileSync(`${path}.gz`, gz);
	sizes[path.startsWith(join(BUILD, '_app/guide/')) ? 'guide' : partOf(basename(path))] += Math.min(gz.length, bytes.length);
}
console.log('bytes with gzip:', sizes);
for (const part of /** @type {(keyof typeof BUDGETS)[]} */ (Object.keys(BUDGETS))) {
	if (sizes[part] > BUDGETS[part]) throw new Error(`${part} is over its budget of ${BUDGETS[part]} bytes`);
}
