/** Off-site backups, and restores from them. All calls need admin permission on the whole store. */
import { post } from './client';
import { jsonBody } from './folders';
import { json, request } from './http';
import { lines, parseLine } from './lines';
import type {
	BackupChange,
	BackupCheck,
	BackupFolder,
	BackupFolderQuery,
	BackupInfo,
	BackupProposal,
	BackupRestoreEvent,
	Backups,
	BackupSnapshotRestore,
	BackupSnapshots,
	BackupSource,
	BackupTask,
	NewBackup
} from './types';

const path = (name: string): string => `/v1/backups/${encodeURIComponent(name)}`;

export const list = async (signal?: AbortSignal): Promise<BackupInfo[]> => (await json<Backups>('/v1/backups', { signal })).backups;

/** Tries the target of a new backup, which needs no password. */
export const check = (proposal: BackupProposal): Promise<BackupCheck> => post('/v1/backup-check', proposal);

/** Adds a backup. Its task `open` then shows whether the password and the target work. */
export const add = (backup: NewBackup): Promise<BackupInfo> => post('/v1/backups', backup);

export const update = (name: string, change: BackupChange): Promise<BackupInfo> => json(path(name), jsonBody(change, 'PATCH'));

export const queue = (name: string, task: BackupTask): Promise<BackupInfo> => post(path(name), { task });

/** Cancels the running and the queued tasks. */
export const cancel = (name: string): Promise<BackupInfo> => json(`/v1/backup-cancel/${encodeURIComponent(name)}`, { method: 'POST' });

/** The repository stays at the target. */
export async function remove(name: string): Promise<void> {
	await request(path(name), { method: 'DELETE' });
}

export const snapshots = (source: BackupSource, signal?: AbortSignal): Promise<BackupSnapshots> => post('/v1/backup-snapshots', source, { signal });

export const folder = (query: BackupFolderQuery, signal: AbortSignal): Promise<BackupFolder> => post('/v1/backup-snapshots/folder', query, { signal });

/** The events of a restore or a dry run. Aborting `signal` stops it. */
export async function* restore(body: BackupSnapshotRestore, signal: AbortSignal): AsyncGenerator<BackupRestoreEvent> {
	const response = await request('/v1/backup-snapshots/restore', { ...jsonBody(body), signal });
	yield* lines(response, (text) => parseLine<BackupRestoreEvent>(text, ['plan', 'progress', 'change', 'warning', 'failed', 'stopped', 'total']));
}
