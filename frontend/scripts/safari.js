/**
 * Finds what the oldest supported Safari lacks in built scripts and styles, according to MDN's compatibility data.
 *
 * Vite rewrites newer syntax, but not calls of newer APIs. This check reads the build, so it covers the libraries too.
 * It knows no types: it misses a new method if an older API has a method of the same name.
 */
import { createRequire } from 'node:module';
import { parseAst } from 'vite';

/** @typedef {import('@mdn/browser-compat-data').Identifier} Feature */

/** The first with `<dialog>` and `:has()`. Every device that runs iOS 15 can update to it. */
export const OLDEST_SAFARI = '15.4';

/** Newer features that the build may contain, and why the page works without them. */
const TOLERATED = new Map([
	['Navigator.connection', 'the router tests for it'],
	['Navigator.wakeLock', 'state/awake.ts tests for it'],
	['Uint8Array.fromBase64', 'the router tests for it'],
	['align-content: start', 'grids have it'],
	['place-items: start', 'grids have it'],
	['cursor: default', 'a phone has no cursor'],
	['cursor: pointer', 'a phone has no cursor'],
	['grid-template-columns: subgrid', 'the cells stack, as they do on any phone'],
	['overflow: clip', 'it only rounds corners'],
	['overscroll-behavior', 'the page bounces'],
	['resize', 'the editor keeps its height'],
	['scrollbar-color', 'scroll bars keep their colour'],
	['user-select', 'the styles also have its prefixed form']
]);

/** @returns {import('@mdn/browser-compat-data').CompatData} */
const data = () => createRequire(import.meta.url)('@mdn/browser-compat-data');

/** @param {Feature | undefined} feature */
function isMissing(feature) {
	const support = feature?.__compat?.support.safari_ios;
	if (!support) return false;
	return ![support].flat().some(({ version_added, prefix, alternative_name, flags }) => {
		const isPlain = !prefix && !alternative_name && !flags;
		return isPlain && parseFloat(String(version_added).replace('≤', '')) <= Number(OLDEST_SAFARI);
	});
}

/** @param {Feature | undefined} feature @returns {[string, Feature][]} */
const partsOf = (feature) => Object.entries(feature ?? {}).flatMap(([name, part]) => (name === '__compat' ? [] : [[name, /** @type {Feature} */ (part)]]));

const globalObjects = () => [...partsOf(data().api), ...partsOf(data().javascript.builtins)];

/** The missing globals, such as `Iterator`, and the missing members of the others, such as `AbortSignal.any`. */
export function missingApis() {
	return globalObjects().flatMap(([owner, feature]) => {
		if (isMissing(feature)) return [owner];
		const missing = partsOf(feature).filter(([, member]) => isMissing(member));
		return missing.map(([name]) => `${owner}.${name.replace(/_static$/, '')}`);
	});
}

/** The names of missing members that no supported API has too. */
function missingMethods() {
	const members = globalObjects().flatMap(([, feature]) => (isMissing(feature) ? [] : partsOf(feature)));
	const present = new Set(members.filter(([, member]) => !isMissing(member)).map(([name]) => name));
	return new Set(members.map(([name]) => name).filter((name) => !present.has(name)));
}

/** @param {string} code @returns {string[]} */
export function missingInScript(code) {
	const apis = new Set(missingApis());
	const methods = missingMethods();
	const found = [];
	/** @type {any[]} */
	const nodes = [parseAst(code)];
	for (const node of nodes) {
		// `a.method?.()` tests for the method.
		if (node.optional && node.callee?.object) node.callee = node.callee.object;
		for (const child of Object.values(node)) if (child && typeof child === 'object') nodes.push(child);
		const global = (node.callee ?? node.object)?.name;
		// A shorter name is a minified variable.
		if (global?.length > 3 && (apis.has(global) || apis.has(`Window.${global}`))) found.push(global);
		if (node.object?.name && !node.computed) {
			// The global `navigator` is a `Navigator`.
			const member = `${global[0].toUpperCase()}${global.slice(1)}.${node.property.name}`;
			if (apis.has(member)) found.push(member);
		}
		if (methods.has(node.callee?.property?.name)) found.push(`.${node.callee.property.name}()`);
		// Vite turns a regular expression that is too new into a string, which fails only when it is used.
		const text = node.regex?.pattern ?? node.value?.raw ?? node.value;
		if (typeof text === 'string' && /\(\?<[=!]/.test(text)) found.push('lookbehind');
		if (node.type === 'StaticBlock') found.push('static block');
	}
	return notTolerated(found);
}

/** @param {string} css minified @returns {string[]} */
export function missingInStyles(css) {
	const { properties, selectors, types, 'at-rules': atRules } = data().css;
	const functions = new Map([...partsOf(types).flatMap(([, type]) => partsOf(type)), ...partsOf(types)]);
	const found = [];
	for (const [, property = '', value = ''] of css.matchAll(/[{;]([\w-]+):([^;{}]*)(?=[;}])/g)) {
		const feature = properties?.[property];
		if (isMissing(feature)) {
			if (!css.includes(`-webkit-${property}:${value}`)) found.push(property);
			continue;
		}
		for (const word of value.split(/[ ,!]/)) if (isMissing(feature?.[word])) found.push(`${property}: ${word}`);
		for (const [, name = ''] of value.matchAll(/([\w-]+)\(/g)) if (isMissing(functions.get(name))) found.push(`${name}()`);
	}
	for (const [, prelude = ''] of css.matchAll(/(?<=^|[{};])([^{};]+)\{/g)) {
		for (const [whole, sign, name = ''] of prelude.matchAll(/([:@])([a-z][\w-]*)/g)) {
			if (isMissing((sign === '@' ? atRules : selectors)?.[name])) found.push(whole);
		}
		if (/^@media.*[<>]/.test(prelude)) found.push('media range');
	}
	return notTolerated(found);
}

/** @param {string[]} found */
const notTolerated = (found) => [...new Set(found)].filter((name) => !TOLERATED.has(name)).sort();
