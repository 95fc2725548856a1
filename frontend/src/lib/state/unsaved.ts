/** The work in this tab that a reload or a sign-out would discard. */
import { plural } from '$lib/format/format';
import { shortName } from '$lib/format/names';
import { drafts } from './drafts.svelte';
import { toasts } from './toasts.svelte';
import { uploads } from './uploads.svelte';
import { work, type Job } from './work.svelte';

export const UPLOAD_JOB: Job = { title: 'Sending files' };

const offersRetry = (): boolean => toasts.items.some(({ isRetry }) => isRetry);

export const hasUnfinishedWork = (): boolean => work.isRunning || uploads.unfinished > 0 || drafts.hasChanges || offersRetry();

/** Null if nothing would be lost. */
export function signOutWarning(): string | null {
	const losses = drafts.changed.map(({ name }) => `your changes to ${shortName(name)}`);
	const unfinished = uploads.unfinished + uploads.sums.failed;
	if (unfinished > 0) losses.push(plural(unfinished, 'unfinished upload'));
	for (const job of work.jobs) if (job !== UPLOAD_JOB) losses.push(`the rest of “${job.title}”`);
	if (offersRetry()) losses.push('an unfinished Undo');
	return losses.length > 0 ? `Signing out discards ${new Intl.ListFormat('en').format(losses)}.` : null;
}
