/** This tab's visit to the sign-in provider. The tab keeps the ticket, so a stranger's link cannot finish a sign-in here. */
import { api, type OidcDeparture } from '$lib/api';
import { deviceName } from '$lib/format/device';
import { session } from './session.svelte';
import { load, save } from './stored';

export interface Visit {
	purpose: 'sign-in' | 'connect';
	ticket: string;
	/** The path and query of the page that the tab has left. */
	from: string;
}

const STORAGE_KEY = 'provider-visit';
const RETURN_PATH = '/account';

export function leaveForProvider({ authorization_url, ticket }: OidcDeparture, purpose: Visit['purpose']): void {
	save('session', STORAGE_KEY, { purpose, ticket, from: location.pathname + location.search } satisfies Visit);
	location.assign(authorization_url);
}

/** Whether the provider has sent the browser to this address. */
export const isReturnFromProvider = ({ pathname, searchParams }: URL): boolean => pathname === RETURN_PATH && (searchParams.has('code') || searchParams.has('error'));

/** The visit that this tab began. It can be taken once. */
export function takeVisit(): Visit | null {
	const visit = load('session', STORAGE_KEY, (value) => (value instanceof Object && 'ticket' in value ? (value as Visit) : null));
	save('session', STORAGE_KEY, null);
	return visit;
}

/** Signs in or connects, with the query that the provider has added. */
export async function finishVisit({ purpose, ticket }: Visit, query: URLSearchParams): Promise<void> {
	const refusal = query.get('error');
	if (refusal) throw new Error(`The provider refused: ${query.get('error_description') || refusal}`);
	const returned = { ticket, code: query.get('code') ?? '', state: query.get('state') ?? '' };
	if (purpose === 'connect') return api.oidc.connect(returned);
	const token = await api.oidc.signIn({ ...returned, device: deviceName(navigator) });
	session.setNeedsFreshLogin(false);
	if (!(await session.signIn(token, true))) throw new Error('This sign-in has ended already. Try again.');
}
