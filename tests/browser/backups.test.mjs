/** The overview shows the last backup. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { open, violations } from './lib/browser.mjs';
import { BIN } from './lib/cluster.mjs';
import { suite } from './lib/suite.mjs';

const disk = mkdtempSync(join(tmpdir(), 'kepler-backup-'));
let browser, cluster;
suite({ nodes: 1, env: { BACKUP_DIRS: disk } }, (begun) => ({ browser, cluster } = begun));
after(() => rmSync(disk, { recursive: true }));

test('the overview shows the age of the last backup, and why a run failed', async () => {
	const [node] = cluster.nodes;
	const kepler = (...words) => execFileSync(join(dirname(BIN), 'kepler'), ['--url', node.url, ...words], { cwd: disk, stdio: 'pipe' });
	const page = await open(browser, node.url);
	await page.getByText('There is no off-site backup').waitFor();
	writeFileSync(join(disk, 'password'), 'secret');
	kepler('put', 'password');
	kepler('backup', 'add', 'usb', `node-a:${disk}/repo`, '--password-file', 'password');
	kepler('backup', 'run', 'usb', '--wait');
	rmSync(join(disk, 'repo'), { recursive: true });
	assert.throws(() => kepler('backup', 'run', 'usb', '--wait'));
	await page.reload();
	await page.getByText(/usb: .*(now|ago), 1 file, .* The last run failed: .*plugged in/).waitFor();
	assert.deepEqual([await violations(page), page.complaints], [[], []]);
});
