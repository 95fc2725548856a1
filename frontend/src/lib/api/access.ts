/** Keys and links, and the rights that they give. */
import { post, query } from './client';
import { ApiError, json, request } from './http';
import type { AddressInfo, Authors, CreatedInvitation, CreatedKey, CreatedSignIn, Grant, KeyInfo, Keys, LoginInfo, Me, NewKey, Token } from './types';

/** The caller's identity and rights. @throws {ApiError} with status 401 if the node needs a key, or another one. */
export const me = (): Promise<Me> => json('/v1/me');

/** Whether this sign-in can only read, because it was made while one of two machines was off. */
export const isTemporary = async (): Promise<boolean> => !!(await json<LoginInfo>('/v1/login')).read_only_until;

/** The cluster's id, and its address in the home network. */
export const address = (): Promise<AddressInfo> => json('/v1/address');

/** A page of the keys that may be managed, by id. */
export const keys = (after: string | null, signal?: AbortSignal): Promise<Keys> => json(`/v1/keys${query({ after })}`, { signal });

/** Makes a key. Its secret is in the answer and is told nobody again. */
export const create = (key: NewKey, homeOnly = false): Promise<CreatedKey> => post(`/v1/keys${query({ home_only: homeOnly })}`, key);

export async function revoke(id: string): Promise<void> {
	await request(`/v1/keys/${encodeURIComponent(id)}`, { method: 'DELETE' });
}

/** The key with this id, if the caller can see it. */
export async function find(id: string): Promise<KeyInfo | undefined> {
	// Keys are listed in the order of their ids, so the page that starts just before this id contains it.
	const before = `${id.slice(0, 12)}${'2'.repeat(id.length - 12)}`;
	return (await keys(before)).keys.find((key) => key.id === id);
}

/** Whether the caller can see a key with this id. */
export const exists = async (id: string): Promise<boolean> => (await find(id)) !== undefined;

/** The names of the users or keys with these ids, at most 100. */
export const authors = async (ids: string[]): Promise<Authors['names']> => (await json<Authors>(`/v1/authors${query({ ids: ids.join() })}`)).names;

/** Exchanges a link's key and password for the token that opens it. @throws {ApiError} of kind `wrong-password`. */
export const unlock = async (token: string, password: string): Promise<string> =>
	(await post<Token>('/v1/unlock', { token, password }, { anonymous: true })).token;

/** Makes a one-time code that gives another device a key of its own. Without `grants`, it signs in as the same user. */
export const createSignIn = (name: string, grants?: Grant[], homeOnly = false): Promise<CreatedSignIn> => post(`/v1/signins${query({ home_only: homeOnly })}`, { name, grants });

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

/** Looks up the holder of a token, without using that token for any other request. */
export const holderOf = (token: string): Promise<Me> => json('/v1/me', { anonymous: true, headers: { Authorization: `Bearer ${token}` } });
