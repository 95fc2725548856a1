/** Nodes write their advice for the command line. */

const CONTROLS: [flag: string, control: string][] = [
	['received corrupt message of type InvalidContentType', 'it does not answer in https: for a server at home, start its address with http://'],
	['see `kepler backup snapshots`, and choose one with --snapshot', 'choose another snapshot'],
	[' with --snapshot', ''],
	['another --snapshot', 'another snapshot'],
	['add the backup with --take-over', 'tick “Continue it without a restore”'],
	['AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and any AWS_SESSION_TOKEN', 'the access key ID and the secret key'],
	['AWS_ACCESS_KEY_ID', 'the access key ID'],
	['AWS_SECRET_ACCESS_KEY', 'the secret key'],
	['invalid AWS_DEFAULT_REGION', 'invalid region'],
	['AWS_DEFAULT_REGION', 'the region'],
	['pass --force', 'tick “Use the folder anyway”']
];

/** A node's text with the page's controls in place of flags. */
export const forBrowser = (text: string): string => CONTROLS.reduce((result, [flag, control]) => result.replace(flag, control), text);

/** Starts a text with a capital letter, unless its first word may be a name. */
export const capitalized = (text: string): string => text.replace(/^(the|this|there|it|its|no|with) /, (word) => word.charAt(0).toUpperCase() + word.slice(1));
