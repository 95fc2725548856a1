/** Keys and links, and the rights that they give. */
import { post, query } from './client';
import { ApiError, json, request } from './http';
import type { CreatedInvitation, CreatedKey, CreatedSignIn, Grant, KeyInfo, Keys, Me, NewKey, Token } from './types';

/** The caller's identity and rights. @throws {ApiError} with status 401 if the node needs a key, or another one. */
export const me = (): Promise<Me> => json('/v1/me');

/** A page of the keys that may be managed, by id. */
export const keys = (after: string | null, signal?: AbortSignal): Promise<Keys> => json(`/v1/keys${query({ after })}`, { signal });

/** Makes a key. Its secret is in the answer and is told nobody again. */
export const create = (key: NewKey): Promise<CreatedKey> => post('/v1/keys', key);

export async function revoke(id: string): Promise<void> {
	await request(`/v1/keys/${encodeURIComponent(id)}`, { method: 'DELETE' });
}

/** The key with this id, if the caller can see it. */
export async function find(id: string): Promise<KeyInfo | undefined> {
	// Keys are listed in the order of their ids, so the page that starts just before this id contains it.
	const before = `${id.slice(0, 12)}${'2'.repeat(id.length - 12)}`;
	return (await keys(before)).keys.find((key) => key.id === id);
}

export const exists = async (id: string): Promise<boolean> => (await find(id)) !== undefined;

/** Exchanges a link's key and password for the token that opens it. @throws {ApiError} of kind `wrong-password`. */
export const unlock = async (token: string, password: string): Promise<string> =>
	(await post<Token>('/v1/unlock', { token, password }, { anonymous: true })).token;

/** Makes a one-time code that gives another device a key of its own. */
export const createSignIn = (name: string, grants: Grant[]): Promise<CreatedSignIn> => post('/v1/signins', { name, grants });

/** Spends a code, and returns the new key. @throws {ApiError} with status 401 if the code is used or has expired. */
export const redeemSignIn = async (code: string): Promise<string> =>
	(await post<Token>('/v1/signins/redeem', { code }, { anonymous: true })).token;

/** Ends a code. If it has just been spent, this revokes the key that it gave. */
export async function cancelSignIn(id: string): Promise<void> {
	const ignoreMissing = (error: unknown): void => {
		if (!(error instanceof ApiError && error.status === 404)) throw error;
	};
	await request(`/v1/signins/${encodeURIComponent(id)}`, { method: 'DELETE' }).catch(async (error: unknown) => {
		ignoreMissing(error);
		await revoke(id).catch(ignoreMissing);
	});
}

/** Makes an invitation for one new machine, valid for a day. */
export const invite = (): Promise<CreatedInvitation> => post('/v1/invitations', {});
