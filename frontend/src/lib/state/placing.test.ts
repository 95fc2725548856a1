import { expect, it } from 'vitest';
import { into } from './placing';

it('gives entries with the same base name different targets', () => {
	const targets = (...names: string[]) => into(names, 'to/').map((step) => step.to);
	expect(targets('a/f.txt', 'b/f.txt', 'c/f (1).txt')).toEqual(['to/f.txt', 'to/f (2).txt', 'to/f (1).txt']);
	expect(targets('a/v1.0/', 'b/v1.0/')).toEqual(['to/v1.0/', 'to/v1.0 (1)/']);
	expect(targets('a/f.txt', 'to/f.txt')).toEqual(['to/f (1).txt']);
});
