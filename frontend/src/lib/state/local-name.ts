/**
 * Moves a tab from one machine's address to the cluster's local name, which survives that machine and a new router.
 *
 * Any device in any network can answer for that name. So the tab's own key stays behind, and the name gets a new home-only key.
 */
import { api } from '$lib/api';
import { confirmsAtName } from '$lib/api/identity';
import { deviceName } from '$lib/format/device';
import { hasLocalName, moveFragment, readMove } from '$lib/format/links';
import { session } from './session.svelte';

/** The origin of the local name, if this page is elsewhere and this browser reaches its own cluster there. */
export async function reachableLocalOrigin(): Promise<string | null> {
	const origin = session.localOrigin;
	const id = session.address?.cluster_id;
	if (!origin || !id || location.protocol !== 'http:' || hasLocalName(location.origin)) return null;
	return (await confirmsAtName(origin, id)) ? origin : null;
}

/** The URL that opens `path` at the local name and signs in there. Null if this tab has to stay. */
export async function urlAtLocalName(path: string): Promise<string | null> {
	const origin = await reachableLocalOrigin();
	if (origin === null) return null;
	if (!session.signedIn) return origin + path;
	const { code } = await api.access.createSignIn(deviceName(navigator), undefined, true);
	return origin + path + moveFragment(code, session.stays);
}

/**
 * Signs in a tab that has arrived by {@link urlAtLocalName}. If the browser has a key here already, or the code fails, the
 * fragment stays, and the page treats it as any other sign-in link.
 */
export async function finishMove(): Promise<void> {
	const move = readMove(location.hash);
	if (!move || !hasLocalName(location.origin) || session.signedIn) return;
	const token = await api.access.redeemSignIn(move.code).catch(() => null);
	if (token === null) return;
	history.replaceState(null, '', location.pathname + location.search);
	// After a failure, the page asks for a sign-in as usual.
	await session.signIn(token, move.stay).catch(() => false);
}
