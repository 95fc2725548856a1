/** The one way from an error to the text on the page. */
import { ApiError } from '$lib/api';
import { inOwnersWords, inPlainWords, messageOf } from '$lib/format/errors';
import { inUnits } from '$lib/format/format';
import { session } from './session.svelte';
import { settings } from './settings.svelte';

/** Operators and holders of access keys get the node's own text, which names causes and commands. */
export function explain(error: unknown): string {
	if (session.isVisitor) return inPlainWords(error, 'visitor', settings.units);
	const mayBeMember = session.isMember || session.me === null;
	if (mayBeMember) return inPlainWords(error, 'member', settings.units);
	const plain = session.user && inOwnersWords(error);
	if (plain) return plain;
	const cause = error instanceof ApiError ? error.facts.cause : undefined;
	return inUnits(cause ?? messageOf(error), settings.units);
}
