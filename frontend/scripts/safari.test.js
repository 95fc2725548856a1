import { expect, it } from 'vitest';
import { missingInScript, missingInStyles } from './safari.js';

it('finds newer APIs in a script, unless it tests for them', () => {
	const newer = 'AbortSignal.any(a); a.toSorted(); new OffscreenCanvas(); requestIdleCallback(a); RegExp(`(?<!a)b`)';
	expect(missingInScript(newer)).toEqual(['.toSorted()', 'AbortSignal.any', 'OffscreenCanvas', 'lookbehind', 'requestIdleCallback']);
	expect(missingInScript('AbortSignal.any?.(a); a.showPopover?.(); a.at(-1); Object.hasOwn(a, b)')).toEqual([]);
});

it('finds newer features in styles', () => {
	const newer = '@container (min-width:1px){a:popover-open{color:light-dark(red,blue);text-wrap:balance}}';
	expect(missingInStyles(newer)).toEqual([':popover-open', '@container', 'light-dark()', 'text-wrap']);
	expect(missingInStyles('a:has(b){height:min(100dvh,1px)}')).toEqual([]);
});
