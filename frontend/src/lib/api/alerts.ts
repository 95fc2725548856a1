/** Alerts and heartbeats. All calls need admin permission on the whole store. */
import { post } from './client';
import { json, request } from './http';
import type { AlertInfo, Alerts, NewAlert, NewEmailAlert } from './types';

const path = (id: string): string => `/v1/alerts/${encodeURIComponent(id)}`;

export const list = (signal?: AbortSignal): Promise<Alerts> => json('/v1/alerts', { signal });

/** @throws {ApiError} with status 409 if another alert has the URL, or there are too many. */
export const add = (alert: NewAlert): Promise<AlertInfo> => post('/v1/alerts', alert);

export const addEmail = (alert: NewEmailAlert): Promise<AlertInfo> => post('/v1/email-alerts', alert);

/** Sends a test message. @throws {ApiError} with the receiver's answer, if it refuses the message. */
export async function test(id: string): Promise<void> {
	await request(path(id), { method: 'POST' });
}

export async function remove(id: string): Promise<void> {
	await request(path(id), { method: 'DELETE' });
}

/** Stops or resumes announcing the mass deletions of a key. */
export async function setMuted(key: string, isMuted: boolean): Promise<void> {
	await request(`/v1/muted-keys/${encodeURIComponent(key)}`, { method: isMuted ? 'PUT' : 'DELETE' });
}
