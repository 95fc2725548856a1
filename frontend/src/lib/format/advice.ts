/** Nodes name the flags and variables of the command line. Those names are stable, unlike the sentences around them. */

const CONTROLS: Record<string, string> = {
	'--append-only': 'the option “Append only”',
	'--email': 'an e-mail address',
	'--force': 'the option “Use the folder anyway”',
	'--password-file': '“Password of the backup”',
	'--replace': '“Replace files that have changed since”',
	'--snapshot': '“Snapshot”',
	'--take-over': 'the option “Continue it without a restore”',
	'--to': '“Restore to”',
	'`kepler backup snapshots`': 'the list of snapshots',
	AWS_ACCESS_KEY_ID: 'the access key ID',
	AWS_DEFAULT_REGION: 'region',
	AWS_SECRET_ACCESS_KEY: 'the secret key',
	AWS_SESSION_TOKEN: 'session token'
};

/** A whole command in backticks, so that its flags stay; or a flag or variable. */
const NAME = /`[^`]*`|\B--[a-z-]+|\bAWS_\w+/g;

/** What the library rustls says of a server that answers in plain HTTP. */
const NOT_TLS = 'received corrupt message of type InvalidContentType';

/** A node's text with the page's controls in place of flags. */
export function forBrowser(text: string): string {
	const withControls = text.replace(NAME, (name) => CONTROLS[name] ?? name);
	return withControls.replace(NOT_TLS, 'it does not answer in https: for a server at home, start its address with http://');
}

/** Starts a text with a capital letter, unless its first word may be a name. */
export const capitalized = (text: string): string => text.replace(/^(the|this|there|it|its|no|with) /, (word) => word.charAt(0).toUpperCase() + word.slice(1));
