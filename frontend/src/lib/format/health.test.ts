import { expect, test } from 'vitest';
import type { Summary } from '$lib/api';
import { overallStyle, problemsText } from './health';

const summary = (tone: string): Summary =>
	({ files: { tone, text: 'The backup failed.' }, saving: { tone: 'good', text: 'Saving works.' }, room: { tone: 'note', text: '' } }) as Summary;

test('without a problem in health, the warnings of the summary are shown', () => {
	expect(problemsText(0, summary('warn'))).toBe('The backup failed.');
	expect(problemsText(0, summary('good'))).toBe('No problems');
	expect(problemsText(2, summary('warn'))).toBe('2 problems');
});

test('the header has the tone of Overview, and no good word while Overview knows nothing', () => {
	const word = (link: string, tone: Summary['tone'] | null, summaryError: unknown = null) => overallStyle({ link, summary: tone && ({ tone } as Summary), summaryError })?.word;
	expect([word('live', 'good'), word('live', 'warn'), word('live', null)]).toEqual(['All is well', 'Needs attention', undefined]);
	expect([word('lost', 'good'), word('live', null, new Error('timeout'))]).toEqual(['not connected', 'State unknown']);
});
