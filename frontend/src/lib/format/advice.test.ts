import { expect, it } from 'vitest';
import { forBrowser } from './advice';

it('names the control for a flag or variable in any sentence', () => {
	expect(forBrowser('--force helps, as does AWS_ACCESS_KEY_ID')).toBe('the option “Use the folder anyway” helps, as does the access key ID');
});

it('leaves commands, longer words and other flags alone', () => {
	const text = 'run `kepler disk replace --force` on air--force, with --snapshots';
	expect(forBrowser(text)).toBe(text);
});

it('has a control for each flag in the messages about backups', () => {
	const flags = '--append-only --email --password-file --replace --snapshot --take-over --to';
	expect(forBrowser(flags)).not.toContain('--');
});
