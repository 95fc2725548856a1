/** Nodes write their advice for the command line. */

const CONTROLS: [flag: string, control: string][] = [
	[': see --replace and --to', ''],
	['see `kepler backup snapshots`, and choose one with --snapshot', 'choose another snapshot'],
	[' with --snapshot', ''],
	['another --snapshot', 'another snapshot'],
	['add the backup with --take-over', 'tick “Continue it without a restore”'],
	['pass --force', 'tick “Use the folder anyway”']
];

/** A node's text with the page's controls in place of flags. */
export const forBrowser = (text: string): string => CONTROLS.reduce((result, [flag, control]) => result.replace(flag, control), text);
