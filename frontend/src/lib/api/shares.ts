/** Links to a selection, and what the maker of any link can do with it later. */
import { post, query } from './client';
import { jsonBody } from './folders';
import { json } from './http';
import type { CreatedKey, EndedLinks, NewShare, ShareChange } from './types';

/** The API's limit. */
export const MOST_SELECTED = 500;

const path = (id: string): string => `/v1/shares/${encodeURIComponent(id)}`;

export const create = (share: NewShare): Promise<CreatedKey> => post('/v1/shares', share);

/** A link with its secret. @throws {ApiError} with status 404 unless the caller made it. */
export const get = (id: string, signal?: AbortSignal): Promise<CreatedKey> => json(path(id), { signal });

/** A page of the links that a move or a delete has ended. */
export const ended = (after: string | null, signal?: AbortSignal): Promise<EndedLinks> => json(`/v1/ended-links${query({ after })}`, { signal });

/** Sets when a link ends. Its address stays the same. */
export const change = (id: string, change: ShareChange): Promise<CreatedKey> => json(path(id), jsonBody(change, 'PATCH'));
