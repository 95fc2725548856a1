/** How many bytes folders may hold. */
import { encodeName } from '$lib/format/names';
import { json, request } from './http';
import type { Quotas, Quota } from './types';

const path = (folder: string): string => `/v1/quotas/${encodeName(folder)}`;

/** Those of folders that may be read, and what is used of them. */
export const list = async (signal?: AbortSignal): Promise<Quota[]> => (await json<Quotas>('/v1/quotas', { signal })).quotas;

export async function set(folder: string, bytes: number, force?: true): Promise<void> {
	await request(path(folder), { method: 'PUT', body: JSON.stringify({ bytes, force }), headers: { 'Content-Type': 'application/json' } });
}

/** From now on it holds as much as there is room for. */
export async function clear(folder: string): Promise<void> {
	await request(path(folder), { method: 'DELETE' });
}
