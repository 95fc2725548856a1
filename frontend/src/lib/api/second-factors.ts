/** The second factor of a user's sign-in: an authenticator app, with recovery codes. */
import { post } from './client';
import { jsonBody } from './folders';
import { json, request } from './http';
import type { NewSecondFactor, RecoveryCodes, SecondFactorInfo, SecondFactorProof, SecondFactors, SecondFactorSeed, SecondFactorSession, Token } from './types';

/** An admin gets those of all users, and a member only their own. */
export const list = async (signal?: AbortSignal): Promise<SecondFactorInfo[]> => (await json<SecondFactors>('/v1/second-factors', { signal })).factors;

/** Whether a reset of the keys removed the caller's own, and they have not set up another since. */
export const wasRemovedByReset = async (): Promise<boolean> => !!(await json<SecondFactors>('/v1/second-factors')).removed_by_reset;

/** Nothing is stored until {@link enable}. */
export const createSeed = (signal?: AbortSignal): Promise<SecondFactorSeed> => json('/v1/second-factor/seed', { method: 'POST', signal });

/** Returns the recovery codes, which cannot be read again. */
export const enable = async (factor: NewSecondFactor): Promise<string[]> => (await post<RecoveryCodes>('/v1/second-factor/enable', factor)).codes;

export async function disable(proof: SecondFactorProof): Promise<void> {
	await request('/v1/second-factor/disable', jsonBody(proof));
}

/** @throws {ApiError} with status 403 for the caller's own user. */
export async function remove(user: string): Promise<void> {
	await request(`/v1/second-factors/${encodeURIComponent(user)}`, { method: 'DELETE' });
}

/** Repeats a sign-in that was refused with `code-required`, and returns a new key for this device. */
export const signIn = async (session: SecondFactorSession): Promise<string> => (await post<Token>('/v1/sessions/second-factor', session, { anonymous: true })).token;
