/** The work in this tab that a sign-out would discard. */
import { plural } from '$lib/format/format';
import { shortName } from '$lib/format/names';
import { drafts } from './drafts.svelte';
import { uploads } from './uploads.svelte';

/** Null if nothing would be lost. */
export function signOutWarning(): string | null {
	const losses = drafts.changed.map(({ name }) => `your changes to ${shortName(name)}`);
	const unfinished = uploads.unfinished + uploads.sums.failed;
	if (unfinished > 0) losses.push(plural(unfinished, 'unfinished upload'));
	return losses.length > 0 ? `Signing out discards ${new Intl.ListFormat('en').format(losses)}.` : null;
}
