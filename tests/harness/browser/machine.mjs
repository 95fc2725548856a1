/** A machine as its owner sets it up: with `kepler init` or `kepler join`, in a home folder of its own and without systemd. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { BIN, freePort } from './cluster.mjs';

export class Machine {
	/** Its node is stopped when the test of `context` ends. */
	constructor(context, folder, name) {
		this.name = name;
		this.home = mkdtempSync(join(folder, `${name}-`));
		context.after(() => existsSync(join(this.home, '.config/kepler/kepler.env')) && this.run('stop', '--user'));
	}

	/** Runs `kepler` there, and returns what it prints. */
	async run(...words) {
		const { stdout, stderr } = await promisify(execFile)(join(BIN, '../kepler'), words, { env: { HOME: this.home } });
		return stdout + stderr;
	}

	/** Runs a line that starts with `kepler init` or `kepler join`, with free ports on loopback. */
	async setUp(command) {
		const flags = ['--user', '--name', this.name, '--address', '127.0.0.1', '--set', 'MIN_FREE_MB=64'];
		for (const name of ['HTTP', 'GOSSIP', 'TRANSFER']) flags.push('--set', `${name}_PORT=${await freePort()}`);
		return this.run(...command.replace(/^kepler /, '').split(' '), ...flags);
	}
}
