/** Signing in through an OpenID Connect provider. */
import { post } from './client';
import { jsonBody } from './folders';
import { json, request } from './http';
import type { NewOidcConnection, NewOidcProvider, OidcDeparture, OidcOffer, OidcReturn, OidcStatus, Token } from './types';

/** This needs no sign-in. */
export const offer = (signal?: AbortSignal): Promise<OidcOffer> => json('/v1/oidc/offer', { anonymous: true, signal });

export const status = (signal?: AbortSignal): Promise<OidcStatus> => json('/v1/oidc', { signal });

export const set = (provider: NewOidcProvider): Promise<OidcStatus> => json('/v1/oidc', jsonBody(provider, 'PUT'));

export async function remove(): Promise<void> {
	await request('/v1/oidc', { method: 'DELETE' });
}

/** With `fresh`, the provider must ask who is there. */
export const beginSignIn = (fresh: boolean): Promise<OidcDeparture> => json(`/v1/oidc/sign-in${fresh ? '?fresh=1' : ''}`, { method: 'POST', anonymous: true });

/** Returns a new key for this device. */
export const signIn = async (returned: OidcReturn): Promise<string> => (await post<Token>('/v1/oidc/session', returned, { anonymous: true })).token;

/** @throws {ApiError} of kind `code-required` if the user has a second factor and `otp` is empty. */
export const beginConnection = (proof: NewOidcConnection): Promise<OidcDeparture> => post('/v1/oidc/connect', proof);

export async function connect(returned: OidcReturn): Promise<void> {
	await request('/v1/oidc/connection', jsonBody(returned, 'PUT'));
}

export async function disconnect(): Promise<void> {
	await request('/v1/oidc/connection', { method: 'DELETE' });
}
