/** Search, recent files, sizes, thumbnails and ZIP archives. */
import { encodeName } from '$lib/format/names';
import { post, query } from './client';
import { json, request } from './http';
import type { ArchiveLink, FileEntry, Listing, RecentFiles, FolderSizes } from './types';

export type ThumbnailSize = 'small' | 'large';

/** A current file, or with `version` an earlier one. */
export type Picture = Pick<FileEntry, 'name' | 'cid'> & { version?: string | undefined };

/** A busy node queues thumbnails, and may first have to fetch the photo from another member. */
const THUMBNAIL_DEADLINE_MS = 60_000;

/** A page of the files and folders below `prefix` whose names contain the words of `q`. */
export const search = (parameters: { q: string; prefix: string; after: string | null; limit: number }, signal?: AbortSignal): Promise<Listing> =>
	json(`/v1/search${query(parameters)}`, { signal });

/** A page of the files that were added or edited lately, the newest first. It can be empty although more follow. */
export const recentFiles = (after: string | null, limit: number, signal?: AbortSignal): Promise<RecentFiles> => json(`/v1/recent-files${query({ after, limit })}`, { signal });

/** A page of the sizes of the folders in `folder`. A folder can have entries on several pages. */
export const sizes = (folder: string, after: string | null, signal?: AbortSignal): Promise<FolderSizes> =>
	json(`/v1/sizes${query({ folder: folder || null, depth: 1, after })}`, { signal });

/** A thumbnail. Its URL contains the CID, so the browser caches it for good. @throws {ApiError} with status 422 if there is none. */
export async function thumbnail({ name, cid, version }: Picture, size: ThumbnailSize, signal?: AbortSignal): Promise<Blob> {
	const path = `/v1/thumbnails/${encodeName(name)}${query({ size, cid, version })}`;
	return (await request(path, { signal, cache: 'default', deadlineMs: THUMBNAIL_DEADLINE_MS })).blob();
}

/** A URL from which the browser can download a folder, or the given full names below it, as a ZIP file. */
export const archive = (folder: string, names?: string[]): Promise<ArchiveLink> =>
	post('/v1/archives', { folder, names: names?.map((name) => name.slice(folder.length)) });
