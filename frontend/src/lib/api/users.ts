/** Users, their welcome links and their passwords. */
import { post } from './client';
import { jsonBody } from './folders';
import { json, request } from './http';
import type { NewSession, NewUser, PasswordChange, SetupState, SignOutRequest, Token, UserChange, UserInfo, Users, Welcome } from './types';

const path = (name: string): string => `/v1/users/${encodeURIComponent(name)}`;

export const list = async (signal?: AbortSignal): Promise<UserInfo[]> => (await json<Users>('/v1/users', { signal })).users;

/** Whether the cluster has a user. This needs no sign-in, and is true if the node cannot tell. */
export async function exist(signal?: AbortSignal): Promise<boolean> {
	const state = await json<SetupState>('/v1/setup', { anonymous: true, signal }).catch(() => null);
	return state?.has_users ?? true;
}

/** @throws {ApiError} with status 409 if the name or the default home folder is taken. */
export const create = (user: NewUser): Promise<Welcome> => post('/v1/users', user);

export const update = (name: string, change: UserChange): Promise<UserInfo> => json(path(name), jsonBody(change, 'PATCH'));

/** Revokes the user's devices, keys and links. The files stay. */
export async function remove(name: string): Promise<void> {
	await request(path(name), { method: 'DELETE' });
}

/** Makes a one-time code with which the user chooses a new password. */
export const createWelcome = (user: string): Promise<Welcome> => post('/v1/welcomes', { user });

/** Returns a new key for this device. With a welcome code, it sets the password too. */
export const signIn = async (session: NewSession): Promise<string> => (await post<Token>('/v1/sessions', session, { anonymous: true })).token;

/** @throws {ApiError} of kind `wrong-password`. */
export async function changePassword(change: PasswordChange): Promise<void> {
	await request('/v1/password', jsonBody(change));
}

/** Lets this device destroy history for ten minutes. @throws {ApiError} of kind `wrong-password`. */
export async function confirmPassword(password: string): Promise<void> {
	await request('/v1/password/confirm', jsonBody({ password }));
}

/** Revokes a user's devices and app keys. Links stay. */
export async function signOutEverywhere(signOut: SignOutRequest): Promise<void> {
	await request('/v1/signouts', jsonBody(signOut));
}
