/** Which users have access to a folder. */
import { encodeName } from '$lib/format/names';
import { jsonBody } from './folders';
import { json } from './http';
import type { FolderAccess, RoleChange, SharedFolders } from './types';

const path = (folder: string): string => `/v1/sharing/${encodeName(folder)}`;

/** The names of all users. */
export const people = async (signal?: AbortSignal): Promise<string[]> => (await json<SharedFolders>('/v1/sharing', { signal })).people;

/** The homes and shared folders that the caller may read. */
export const folders = async (signal?: AbortSignal): Promise<FolderAccess[]> => (await json<SharedFolders>('/v1/sharing', { signal })).folders;

export const get = (folder: string, signal?: AbortSignal): Promise<FolderAccess> => json(path(folder), { signal });

export const change = (folder: string, change: RoleChange): Promise<FolderAccess> => json(path(folder), jsonBody(change, 'PATCH'));
