/** What a test needs of this machine. */
import { appendFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';

const FOLDERS = [new URL('../../../target/clients/bin', import.meta.url).pathname, ...process.env.PATH.split(':'), '/usr/sbin', '/sbin'];

/** Ends a test that this machine cannot run. `what` names what it lacks. */
export function skip(what) {
	if (process.env.SKIP_FILE) appendFileSync(process.env.SKIP_FILE, `${what}\n`);
	throw new Error(`skipped, not here: ${what}`);
}

/** The path of the first of these programs that is installed, if any is. */
export const findProgram = (...programs) => programs.flatMap((program) => FOLDERS.map((folder) => join(folder, program))).find(existsSync);

/** The same, but skips the test if none is. */
export const demand = (...programs) => findProgram(...programs) ?? skip(programs[0]);
