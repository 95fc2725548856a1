/** Off-site backups. */
import { json } from './http';
import type { BackupInfo, Backups } from './types';

/** Needs admin permission on the whole store. */
export const list = async (signal?: AbortSignal): Promise<BackupInfo[]> => (await json<Backups>('/v1/backups', { signal })).backups;
