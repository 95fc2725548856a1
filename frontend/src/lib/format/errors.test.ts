import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { ApiError, errorOf, Unreachable } from '$lib/api';
import { inOwnersWords, inPlainWords } from './errors';

const toMember = (error: unknown) => inPlainWords(error, 'member', 'binary');

it('shows a member nothing technical, whatever the type of problem', () => {
	const reference = readFileSync(new URL('../../../../docs/reference/API.md', import.meta.url), 'utf8');
	const types = [...reference.matchAll(/^\| [45]\d\d \| (`.*?`) \|/gm)].flatMap(([, cell = '']) => cell.replaceAll('`', '').split(', '));
	expect(types).toContain('no-quorum');
	const details = ['1 of the 2 needed replicas answered', 'KAAAAAAAAAAAAAAAAAAA may not write a', 'run `kepler stat`', 'add --purge', 'this node is not ready'];
	for (const detail of details) {
		const errors = [detail, new Unreachable(detail), ...types.map((type) => new ApiError(type, 400, detail))];
		for (const error of errors) expect(toMember(error)).not.toMatch(/replica|KAAA|kepler|--|node/);
	}
});

it('never says that nothing was changed if the outcome is unknown', () => {
	const text = 'the write may or may not have been stored: 1 of the 2 needed replicas answered';
	const ofLine = errorOf({ problem: 'any words', code: 'unknown' });
	for (const error of [ofLine, new Unreachable(text, { cause: ofLine }), new ApiError('unknown', 503, text)]) expect(toMember(error)).toContain('could not confirm');
});

it('says that other machines still accept a key whose revocation is unfinished', () => {
	const error = new ApiError('unknown', 503, 'run `kepler key revoke`', '', null, { reason: 'revoked-here-only' });
	expect(toMember(error)).toContain('The others still accept it');
});

it('tells the owner of machines instead of replicas, unless the outcome is unknown', () => {
	const text = '1 of the 2 needed replicas answered';
	expect(inOwnersWords(new ApiError('no-quorum', 503, text))).toContain('Too few machines');
	expect(inOwnersWords(new ApiError('unknown', 503, text))).toBeNull();
});

it('gives each reader the way out of a full folder', () => {
	const full = (reason?: string) => new ApiError('quota-exceeded', 507, '', '', null, { reason });
	expect(toMember(full())).toContain('Delete files');
	expect(toMember(full('history-full'))).toContain('Empty the trash');
	expect(inPlainWords(full('history-full'), 'visitor', 'binary')).toContain('who sent you the link');
});

it('keeps a plain refusal', () => {
	const detail = 'only anna can move node_modules/';
	expect(toMember(new ApiError('not-owner', 403, detail))).toBe(detail);
});
