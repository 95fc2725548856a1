/** Debian's Chromium, watched: a page that logs an error or breaks its own policy fails the test. */
import { createRequire } from 'node:module';
import { readFileSync } from 'node:fs';
import { demand, findProgram } from './demand.mjs';
import { DEADLINE_MS } from './eventually.mjs';
import { FULL } from './full.mjs';

const frontend = createRequire(new URL('../../../frontend/package.json', import.meta.url));
const { chromium } = frontend('playwright-core');
const AXE = readFileSync(frontend.resolve('axe-core/axe.min.js'), 'utf8');

/** It needs a fraction of the whole browser's CPU time, but has no PDF viewer. */
const HEADLESS_SHELL = 'chromium-headless-shell';
const WHOLE_BROWSERS = ['chromium', 'chromium-browser', 'google-chrome'];
/** Without a GPU, Chromium would emulate one, which costs more than drawing in software. */
const NO_GPU = ['--disable-gpu', '--disable-software-rasterizer'];
/** Chromium takes only the last list of disabled features, so this repeats those of Playwright's that apply to the shell. */
const DISABLED_BY_PLAYWRIGHT = 'AvoidUnnecessaryBeforeUnloadCheckSync,AvoidCorsURLLoaderRestartOnRedirect,PaintHolding,ThirdPartyStoragePartitioning';
const LOW_CPU = [
	// A test's page is gone before optimised code or a small heap would pay off.
	'--js-flags=--max-opt=1 --min-semi-space-size=32 --initial-old-space-size=256 --no-flush-bytecode',
	// Fewer processes exchange fewer messages.
	'--in-process-gpu',
	'--enable-features=NetworkServiceInProcess2,CDPScreenshotNewSurface',
	// The next document reuses the frame and the compiled scripts of the last one.
	'--v8-cache-options=none',
	`--disable-features=RenderDocument,ScriptStreaming,${DISABLED_BY_PLAYWRIGHT}`
];

/** `lowCpu` tunes the headless shell for short tests. A benchmark must not set it. */
export async function launch({ pdfViewer = false, lowCpu = false } = {}) {
	const shell = !pdfViewer && findProgram(HEADLESS_SHELL);
	const args = ['--no-sandbox', '--autoplay-policy=no-user-gesture-required', ...NO_GPU];
	if (shell && lowCpu) args.push(...LOW_CPU);
	return chromium.launch({ executablePath: shell || demand(...WHOLE_BROWSERS), timeout: DEADLINE_MS, args });
}

/** Complaints of the browser's own that belong to what a test does: a page is told which with `allow`. */
export const ALLOW = {
	/** The node, or the way to it, is gone for a while. */
	away: /net::ERR_/,
	/** A page asks whether a name is there before it writes to it, and it is not. */
	absent: /status of 404 .*\/v1\/(files|stat|locate|versions)\//,
	/** A token is asked for. */
	token: /status of 401 /,
	/** What was collected is not copied. */
	gone: /status of 404 .*\/v1\/copy/,
	/** Something else is there. */
	changed: /status of 412 /,
	/** The file is damaged or has just been deleted, or the node lacks an optional program. */
	noThumbnail: /status of (404|422) .*\/v1\/thumbnails\//,
	/** The share target's worker: its node has just gone, or has a certificate that only the page was told to trust. */
	noWorker: /when fetching the script/,
	refused: /status of 409 /,
	full: /status of 507 /,
	unavailable: /status of 503 /
};

/** What may be met at any time: names are looked up, nothing is written over without a question, and nodes come and go. */
const USUAL = [ALLOW.absent, ALLOW.away, ALLOW.changed, ALLOW.noThumbnail, ALLOW.noWorker, ALLOW.unavailable];

/** Pages that no test looks at now, of each browser. What one that has run before shows next costs a fifth of a new one's. */
const idle = new WeakMap();

/**
 * A page with its complaints; `allow`: patterns of further ones that are no fault.
 *
 * It is one that an earlier test has left if there is any; `options` that a context has from its beginning, or
 * `fresh`, ask for a new one. With `token`, the tab starts signed in.
 */
export async function open(browser, url, { allow = [], viewport = { width: 1366, height: 850 }, colorScheme = 'light', reducedMotion = FULL ? 'no-preference' : 'reduce', permissions = [], fresh = false, token, ...options } = {}) {
	const known = [...USUAL, ...allow];
	const plain = !fresh && Object.keys(options).length === 0;
	let page = plain ? idle.get(browser)?.pop() : undefined;
	if (page) {
		await page.setViewportSize(viewport);
		await page.emulateMedia({ colorScheme, reducedMotion });
	} else {
		page = await (await browser.newContext({ viewport, colorScheme, reducedMotion, acceptDownloads: true, locale: 'en-US', ...options })).newPage();
		page.context().setDefaultTimeout(DEADLINE_MS);
		page.plain = plain;
	}
	if (permissions.length) await page.context().grantPermissions(permissions);
	page.complaints = [];
	page.requests = [];
	page.on('console', (message) => {
		const text = `${message.text()} ${message.location().url}`;
		if (message.type() === 'error' && !known.some((pattern) => pattern.test(text))) page.complaints.push(text);
	});
	page.on('pageerror', (error) => page.complaints.push(String(error)));
	page.on('request', (request) => page.requests.push(request.url()));
	const script = token && (await page.addInitScript((token) => sessionStorage.setItem('kepler.token', JSON.stringify(token)), token));
	// A reused page is blank already.
	if (url !== 'about:blank') await page.goto(url);
	await script?.dispose();
	return page;
}

/** Puts a page aside for the next test, with nothing left of this one; where that cannot be, it is closed. */
export async function leave(page) {
	const browser = page.context().browser();
	const waiting = idle.get(browser) ?? [];
	idle.set(browser, waiting);
	if (waiting.includes(page)) return;
	const origins = new Set(page.requests?.filter((url) => url.startsWith('http')).map((url) => new URL(url).origin));
	try {
		if (!page.plain || origins.size !== 1 || page.context().pages().length !== 1) throw new Error('not as it was');
		for (const event of ['console', 'pageerror', 'request', 'response']) page.removeAllListeners(event);
		await page.unrouteAll({ behavior: 'ignoreErrors' });
		await page.context().clearPermissions();
		// A document of the same origin that runs nothing and asks for nothing: from there its storage is emptied and stays empty.
		const still = `${[...origins][0]}/still`;
		await page.route(still, (route) => route.fulfill({ contentType: 'text/html', body: '<link rel="icon" href="data:,">' }));
		await page.goto(still, { timeout: 10_000 });
		await page.evaluate(() => [localStorage, sessionStorage].forEach((area) => area.clear()));
		await page.unrouteAll({ behavior: 'ignoreErrors' });
		waiting.push(page);
	} catch {
		await page.context().close();
	}
}

/** Gives the page the token that it asks for. */
export async function signIn(page, token) {
	await page.getByRole('button', { name: 'Use a key or token' }).click();
	await page.getByLabel('Token').fill(token);
	await page.keyboard.press('Enter');
	await page.getByTestId('sign-in').waitFor({ state: 'detached' });
}

/** Waits until the page has drawn its current state. */
export const nextPaint = (page) => page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));

const ALL = ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice'];
/** All of the above that look at colours. */
const COLOURS = { type: 'rule', values: ['color-contrast', 'link-in-text-block'] };

/** Everything that axe finds wrong, in one line each. */
export async function axe(page, runOnly) {
	// By the protocol, not as a script element: the page's policy rightly refuses those. Once for each document.
	if (!(await page.evaluate(() => 'axe' in globalThis))) {
		// Unlike with `page.evaluate`, the compiled script is reused in the page's next document.
		const devtools = await page.context().newCDPSession(page);
		await devtools.send('Runtime.evaluate', { expression: AXE });
		await devtools.detach();
	}
	const violations = await page.evaluate(async (runOnly) => (await globalThis.axe.run(document, { runOnly, reporter: 'no-passes' })).violations, runOnly);
	return violations.map((v) => `${v.id}: ${v.help} (${v.nodes.map((n) => n.target.join(' ') + ' ' + (n.any[0]?.message ?? n.none[0]?.message ?? '')).slice(0, 4).join('; ')})`);
}

/**
 * The accessibility violations in the current theme. The other theme differs only in colours, so `bothThemes` checks only those again.
 * `coveredBy` names the test file that checks the same screen or dialog. This check then runs only with FULL=1.
 */
export async function violations(page, { bothThemes = FULL, coveredBy } = {}) {
	if (coveredBy && !FULL) return [];
	const found = [];
	// The one that is shown first.
	const schemes = (await page.evaluate(() => matchMedia('(prefers-color-scheme: dark)').matches)) ? ['dark', 'light'] : ['light', 'dark'];
	for (const [colorScheme, rules] of [[schemes[0], ALL], ...(bothThemes ? [[schemes[1], COLOURS]] : [])]) {
		await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
		// Colours that are on their way from one theme to the other are neither's.
		await nextPaint(page);
		await page.evaluate(() => document.getAnimations().forEach((running) => running instanceof CSSTransition && running.finish()));
		found.push(...(await axe(page, rules)).map((v) => `${colorScheme}: ${v}`));
	}
	return found;
}

/** How many elements the page adds to its document during `act`. It measures rendering work equally on every machine. */
export async function elementsAdded(page, act) {
	const counter = await page.evaluateHandle(() => {
		const counter = { added: 0 };
		new MutationObserver((records) => {
			const elements = records.flatMap((record) => [...record.addedNodes]).filter((node) => node instanceof Element);
			counter.added += new Set(elements.flatMap((element) => [element, ...element.querySelectorAll('*')])).size;
		}).observe(document.body, { subtree: true, childList: true });
		return counter;
	});
	await act();
	return counter.evaluate(({ added }) => added);
}
