import type { ClientInit, HandleClientError } from '@sveltejs/kit';
import { api } from '$lib/api';
import { finishMove } from '$lib/state/local-name';
import { session } from '$lib/state/session.svelte';

/** After a move to the local name or a failover, redeems the code or the ticket before the app starts, and removes it from the address bar. */
export const init: ClientInit = async () => {
	await finishMove();
	const fragment = location.hash;
	if (!api.handover.isIn(fragment)) return;
	history.replaceState(null, '', location.pathname + location.search);
	if (session.signedIn) return;
	try {
		await session.signIn(await api.handover.redeem(fragment));
	} catch {
		// The ticket has expired: the page asks for the token as usual.
	}
};

/** An address that is no screen is shown as such and is nothing to report; all else is. */
export const handleError: HandleClientError = ({ error, status, message }) => {
	if (status !== 404) console.error(error);
	return { message: error instanceof Error && status !== 404 ? error.message : message };
};
