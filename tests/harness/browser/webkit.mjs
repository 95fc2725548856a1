/** Debian's WebKitGTK through WebDriver. Playwright drives only its own build of WebKit. */
import { spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { freePort } from './cluster.mjs';
import { demand } from './demand.mjs';
import { eventually } from './eventually.mjs';

const PICTURES = new URL('../../../target/pictures/', import.meta.url).pathname;

/** Runs in the page: the usable control with this name, in the topmost dialog if one is open. */
function findControl(name) {
	const scope = [...document.querySelectorAll('dialog[open]')].at(-1) ?? document;
	const nameOf = (control) => (control.ariaLabel ?? (control.labels?.[0] ?? control).textContent).trim();
	const isUsable = (control) => !control.disabled && (control.closest('select') ?? control).getClientRects().length > 0;
	const controls = [...scope.querySelectorAll('a, button, input, option')].filter(isUsable);
	return controls.find((control) => (control.matches('input') ? nameOf(control).startsWith(name) : nameOf(control) === name));
}

export class WebKit {
	#driver;
	#url;

	/** Starts a narrow window on a virtual display. `home` takes the browser's own files. */
	async start(home) {
		const port = await freePort();
		const env = { PATH: process.env.PATH, HOME: home, TMPDIR: home, WEBKIT_DISABLE_COMPOSITING_MODE: '1' };
		this.#driver = spawn(demand('xvfb-run'), ['--auto-servernum', demand('WebKitWebDriver'), `--port=${port}`], { env, stdio: 'ignore', detached: true });
		this.#url = `http://127.0.0.1:${port}`;
		await eventually('the driver answers', () => this.#call('/status'));
		const { sessionId } = await this.#call('/session', { capabilities: {} });
		this.#url += `/session/${sessionId}`;
		await this.#call('/window/rect', { width: 390, height: 840 });
	}

	stop() {
		if (this.#driver) process.kill(-this.#driver.pid);
	}

	async goto(url) {
		// A change of the fragment alone would not load the page.
		await this.#call('/url', { url: 'about:blank' });
		await this.#call('/url', { url });
	}

	evaluate(run, ...args) {
		return this.#call('/execute/sync', { script: `return (${run})(...arguments)`, args });
	}

	see(text) {
		return eventually(`the page says "${text}"`, () => this.evaluate((text) => document.body.innerText.includes(text), text));
	}

	async press(...names) {
		for (const name of names) await this.#act(findControl, name, 'click', {});
	}

	type(name, text) {
		return this.#act(findControl, name, 'value', { text });
	}

	upload(paths) {
		return this.#act((selector) => document.querySelector(selector), '[data-testid=file-input]', 'value', { text: paths.join('\n') });
	}

	/** With PICTURES=1, saves a screenshot in target/pictures. */
	async picture(name) {
		if (!process.env.PICTURES) return;
		mkdirSync(PICTURES, { recursive: true });
		writeFileSync(`${PICTURES}webkit-${name}.png`, await this.#call('/screenshot'), 'base64');
	}

	#act(find, name, command, body) {
		return eventually(`${command} on "${name}"`, async () => {
			const element = await this.evaluate(find, name);
			if (element) await this.#call(`/element/${Object.values(element)[0]}/${command}`, body);
			return element;
		});
	}

	async #call(path, body) {
		const response = await fetch(this.#url + path, body && { method: 'POST', body: JSON.stringify(body) });
		const { value } = await response.json();
		if (!response.ok) throw new Error(`${path}: ${value.error} ${value.message}`);
		return value;
	}
}
