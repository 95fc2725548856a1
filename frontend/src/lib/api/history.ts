/** Versions, the trash, folders at an earlier time, policies and snapshots. The whole store is the empty prefix here. */
import { encodeName } from '$lib/format/names';
import { post, query } from './client';
import { jsonBody, whole, type Outcome, type Progress } from './folders';
import { json, request } from './http';
import type { FolderHistory, FolderUsage, HistoryUsages, Listing, MassDeletion, MassDeletions, NewPolicy, PurgeRequest, SnapshotInfo, Snapshots, Trash, Versions } from './types';

/** The node reads every record of a folder to add up its history, and may skip many to fill a page. */
const SCAN_DEADLINE_MS = 120_000;

interface PageQuery {
	prefix: string;
	delimiter?: string;
	after?: string | null;
	limit: number;
}

/** A prefix as the API names a folder. */
export const folderName = (prefix: string): string => prefix || '/';

/** The prefix of a folder that the API has named. */
export const prefixOf = (folder: string): string => (folder === '/' ? '' : folder);

/** A page of a file's versions, newest first, also those under its earlier names. @throws {ApiError} with status 404 if there is none. */
export const versions = (name: string, after: string | null, limit: number, signal?: AbortSignal): Promise<Versions> =>
	json(`/v1/versions/${encodeName(name)}${query({ after, limit, follow: 1 })}`, { signal });

export const trash = (page: PageQuery, signal?: AbortSignal): Promise<Trash> => json(`/v1/trash${query({ ...page })}`, { signal, deadlineMs: SCAN_DEADLINE_MS });

/** The mass deletions that the caller may see and that can still be undone, newest first. */
export const massDeletions = async (signal?: AbortSignal): Promise<MassDeletion[]> => (await json<MassDeletions>('/v1/mass-deletions', { signal })).deletions;

/** A page of a folder at a time or in a snapshot. */
export const listAsOf = (page: PageQuery, asOf: string, signal?: AbortSignal): Promise<Listing> =>
	json(`/v1/files${query({ ...page, as_of: asOf })}`, { signal, deadlineMs: SCAN_DEADLINE_MS });

/** A folder's policy and reach. With `asOf` it also resolves that time or snapshot. */
export const policy = (folder: string, asOf?: string, signal?: AbortSignal): Promise<FolderHistory> => json(`/v1/history${query({ folder, as_of: asOf })}`, { signal });

/** Sets a folder's policy. With null it inherits its parent's again. */
export async function setPolicy(folder: string, next: NewPolicy | null): Promise<void> {
	await request(`/v1/history${query({ folder })}`, next ? jsonBody(next, 'PUT') : { method: 'DELETE' });
}

/** The size of a folder's history, followed by that of each direct subfolder. */
export const usage = async (folder: string, signal?: AbortSignal): Promise<FolderUsage[]> =>
	(await json<HistoryUsages>(`/v1/history/usage${query({ folder, depth: 1 })}`, { signal, deadlineMs: SCAN_DEADLINE_MS })).folders;

/** The snapshots on, above and below a folder, oldest first. An incomplete one is being taken or was interrupted. */
export async function snapshots(folder: string, signal?: AbortSignal): Promise<(SnapshotInfo & { isComplete: boolean })[]> {
	const { snapshots, incomplete = [] } = await json<Snapshots>(`/v1/snapshots${query({ folder })}`, { signal });
	const all = [...snapshots.map((one) => ({ ...one, isComplete: true })), ...incomplete.map((one) => ({ ...one, isComplete: false }))];
	return all.sort((a, b) => Date.parse(a.created_at) - Date.parse(b.created_at));
}

export const takeSnapshot = (prefix: string, name: string | undefined): Promise<SnapshotInfo> => post('/v1/snapshots', { folder: folderName(prefix), name });

export async function deleteSnapshot({ folder, name }: SnapshotInfo): Promise<void> {
	await request(`/v1/snapshots${query({ folder, name })}`, { method: 'DELETE' });
}

/** Destroys versions for good. */
export const purge = (target: PurgeRequest, onProgress: (progress: Progress) => void): Promise<Outcome> => whole('/v1/purge', jsonBody(target), onProgress);
