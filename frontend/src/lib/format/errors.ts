/** Errors in the words of a member or a link's holder, who knows nothing of nodes, keys and commands. */
import { ApiError, Unreachable, type Quota } from '$lib/api';
import { bytes, inUnits, type Units } from './format';
import { shortName } from './names';

const UNAVAILABLE = 'The store is not available right now. Try again in a minute.';
const BUSY = 'The store is busy. Try again in a moment.';
const INTERRUPTED = 'The connection was too slow or was interrupted. Try again.';
const TOO_LARGE = 'This is too much at once. Try fewer or smaller files.';
const CONFLICTS = 'This file was changed in two places at once. Open it and choose the version to keep.';
const FAILED = 'This did not work. Try again, and tell the administrator if it keeps happening.';

/** By the problem's `reason` or `type`. */
const MESSAGES: Record<string, string> = {
	'no-quorum': 'Too few of the store’s machines are reachable. Nothing was changed. Try again later, or tell the administrator.',
	unknown: 'The store could not confirm this change. Check whether it was made before you try again.',
	'revoked-here-only': 'Too few machines are reachable, so only this one refuses it now. The others still accept it until they reach this one. Keep this machine on.',
	'chunk-unavailable': 'Part of this file cannot be read right now. A machine may be off. Try again later, or tell the administrator.',
	'disk-full': 'The store has no space left. Tell the administrator.',
	'not-ready': UNAVAILABLE,
	stopping: UNAVAILABLE,
	'unknown-problem': UNAVAILABLE,
	overloaded: BUSY,
	'too-many-requests': BUSY,
	timeout: INTERRUPTED,
	'broken-upload': INTERRUPTED,
	'too-large': TOO_LARGE,
	'too-many-conflicts': CONFLICTS,
	'has-conflicts': CONFLICTS,
	internal: FAILED,
	unauthorized: 'Your access has ended. Sign in again, or ask for a new link.',
	forbidden: 'You do not have permission to do this. Ask the folder’s owner or the administrator.',
	'not-found': 'This no longer exists. It may have been moved or deleted.',
	'precondition-failed': 'The file was changed in the meantime. Look at it, then try again.',
	'history-off': 'Earlier versions are not kept here. The administrator can turn that on.',
	'before-history': 'The history of this folder does not go back that far. Choose a later time.',
	busy: 'Another change to this is still running. Try again when it has finished.',
	locked: 'This file is locked. It may be open in another program.',
	'in-backup': 'A backup is reading this file. Try again when it has finished.',
	'too-many-snapshots': 'There are too many snapshots. Delete one first.',
	'member-too-old': 'This needs an update of the store. Tell the administrator.'
};

/** A key id, a command, a flag, a route, or a word about the cluster. */
const TECHNICAL = /\b[A-Z0-9]{20}\b|`|\s--[a-z]|\/v1\/|(^|\s)(node|replica|chunk|manifest|quorum|roster)s?([\s,:;]|$)/;

/** What the node or the browser said. */
export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** The most specific known type of a problem. */
function problemType(error: unknown): string | undefined {
	if (error instanceof Unreachable) return problemType(error.cause);
	if (!(error instanceof ApiError)) return undefined;
	const { reason } = error.facts;
	return reason && (reason === 'history-full' || reason in MESSAGES) ? reason : error.kind;
}

/** What happened and what the reader can do. A type without its own message keeps the node's text, unless that is technical. */
export function inPlainWords(error: unknown, reader: 'member' | 'visitor', units: Units): string {
	const type = problemType(error);
	if (type === 'quota-exceeded' || type === 'history-full') {
		if (reader === 'visitor') return 'This folder has no room left. Tell the person who sent you the link.';
		return overQuota(type, error instanceof ApiError ? error.facts.quota : null, units);
	}
	const message = type && MESSAGES[type];
	if (message) return message;
	if (error instanceof Unreachable) return 'The store cannot be reached. Check your connection and try again.';
	return TECHNICAL.test(messageOf(error)) ? FAILED : inUnits(messageOf(error), units);
}

/** For an admin who is signed in as a person. Null where the node's own text says more. */
export function inOwnersWords(error: unknown): string | null {
	return problemType(error) === 'no-quorum' ? 'Too few machines are reachable. Nothing was changed. Switch the others on, then try again.' : null;
}

function overQuota(type: 'quota-exceeded' | 'history-full', quota: Quota | null | undefined, units: Units): string {
	const folder = quota ? `“${shortName(quota.folder)}”` : 'this folder';
	if (type === 'history-full') return `The trash and earlier versions in ${folder} take too much space. Empty the trash, then try again.`;
	const amounts = quota ? `: ${bytes(quota.used, units)} of ${bytes(quota.bytes, units)} are used` : '';
	return `There is not enough room in ${folder}${amounts}. Delete files or snapshots that you no longer need, or ask the administrator for more space.`;
}
