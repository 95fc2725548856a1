/** The two-way syncs that have reported their state. */
import { json } from './http';
import type { SyncInfo, Syncs } from './types';

/** An admin gets all, a user their own, and any other key its own. */
export const list = async (signal?: AbortSignal): Promise<SyncInfo[]> => (await json<Syncs>('/v1/syncs', { signal })).syncs;
