import { expect, it } from 'vitest';
import type { Grant } from '$lib/api';
import { grant } from './grants';
import { rightsOf, rowProblem, toGrants, toRows } from './permissions';

it('keeps grants that the form does not offer', () => {
	const grants: Grant[] = [...grant('share', 'Family/'), { right: 'get', on: 'a.txt' }, { right: 'read', on: '/' }];
	expect(toGrants(toRows(grants))).toEqual(grants);
	expect(toRows(grants)[0]?.rights).toBe(rightsOf('share'));
});

it('takes a typed name as a folder', () => {
	const rows = (on: string) => [{ rights: rightsOf('write'), on }];
	for (const typed of ['Films', ' /Films// ']) expect(toGrants(rows(typed))).toEqual(grant('write', 'Films/'));
	expect(['', 'a/b', 'a/../b'].map((typed) => rowProblem(rows(typed)) !== null)).toEqual([false, false, true]);
});
