import { expect, it } from 'vitest';
import { missingInScript, missingInStyles } from './safari.js';

/** The first call reads 20 MB of JSON. */
const SLOW = { timeout: 120_000 };

it('finds newer APIs in a script, unless it tests for them', SLOW, () => {
	const newer = 'AbortSignal.any(a); a.toSorted(); new OffscreenCanvas(); requestIdleCallback(a); RegExp(`(?<!a)b`)';
	expect(missingInScript(newer)).toEqual(['.toSorted()', 'AbortSignal.any', 'OffscreenCanvas', 'lookbehind', 'requestIdleCallback']);
	expect(missingInScript('AbortSignal.any?.(a); a.showPopover?.(); a.at(-1); Object.hasOwn(a, b)')).toEqual([]);
});

it('finds newer features in styles', SLOW, () => {
	const newer = '@container (min-width:1px){a:popover-open{color:light-dark(red,blue);text-wrap:balance}}';
	expect(missingInStyles(newer)).toEqual([':popover-open', '@container', 'light-dark()', 'text-wrap']);
	expect(missingInStyles('a:has(b){height:min(100dvh,1px)}')).toEqual([]);
});
