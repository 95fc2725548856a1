/** Keys and links, and the rights that they give. */
import { post, query } from './client';
import { json, request } from './http';
import type { CreatedInvitation, CreatedKey, Keys, Me, NewKey } from './types';

/** The caller's identity and rights. @throws {ApiError} with status 401 if the node needs a key, or another one. */
export const me = (): Promise<Me> => json('/v1/me');

/** A page of the keys that may be managed, by id. */
export const keys = (after: string | null, signal?: AbortSignal): Promise<Keys> => json(`/v1/keys${query({ after })}`, { signal });

/** Makes a key. Its secret is in the answer and is told nobody again. */
export const create = (key: NewKey): Promise<CreatedKey> => post('/v1/keys', key);

export async function revoke(id: string): Promise<void> {
	await request(`/v1/keys/${encodeURIComponent(id)}`, { method: 'DELETE' });
}

/** Makes an invitation for one new machine, valid for a day. */
export const invite = (): Promise<CreatedInvitation> => post('/v1/invitations', {});
