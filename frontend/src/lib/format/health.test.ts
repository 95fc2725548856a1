import { expect, test } from 'vitest';
import type { Summary } from '$lib/api';
import { problemsText } from './health';

const summary = (tone: string): Summary =>
	({ files: { tone, text: 'The backup failed.' }, saving: { tone: 'good', text: 'Saving works.' }, room: { tone: 'note', text: '' } }) as Summary;

test('without a problem in health, the warnings of the summary are shown', () => {
	expect(problemsText(0, summary('warn'))).toBe('The backup failed.');
	expect(problemsText(0, summary('good'))).toBe('No problems');
	expect(problemsText(2, summary('warn'))).toBe('2 problems');
});
