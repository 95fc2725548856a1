/** Links to a selection, and what the maker of any link can do with it later. */
import { post, query } from './client';
import { jsonBody } from './folders';
import { json } from './http';
import type { CreatedKey, EndedLinks, LinkedNames, NewShare, ShareChange } from './types';

/** The API's limit. */
export const MOST_SELECTED = 500;

const path = (id: string): string => `/v1/shares/${encodeURIComponent(id)}`;

export const create = (share: NewShare): Promise<CreatedKey> => post('/v1/shares', share);

/** A link with its secret. @throws {ApiError} with status 404 unless the caller made it. */
export const get = (id: string, signal?: AbortSignal): Promise<CreatedKey> => json(path(id), { signal });

/** The names with this prefix that have a working link, whoever made it. */
export async function linkedNames(prefix: string, signal?: AbortSignal): Promise<Set<string>> {
	const names = new Set<string>();
	let after: string | null | undefined;
	do {
		const page: LinkedNames = await json(`/v1/linked-names${query({ prefix, after })}`, { signal });
		for (const name of page.names) names.add(name);
		after = page.next;
	} while (after);
	return names;
}

/** A page of the links that a move or a delete has ended. */
export const ended = (after: string | null, signal?: AbortSignal): Promise<EndedLinks> => json(`/v1/ended-links${query({ after })}`, { signal });

/** Sets when a link ends. Its address stays the same. */
export const change = (id: string, change: ShareChange): Promise<CreatedKey> => json(path(id), jsonBody(change, 'PATCH'));
