/** Automatic https and dynamic DNS. All calls need admin permission on the whole store. */
import { jsonBody } from './folders';
import { json } from './http';
import type { EnableHttps, HttpsStatus, NewFollow } from './types';

export const status = (signal?: AbortSignal): Promise<HttpsStatus> => json('/v1/https', { signal });

/** Accepts the authority's terms. The certificate is ordered in the background. */
export const enable = (request: EnableHttps): Promise<HttpsStatus> => json('/v1/https', jsonBody(request, 'PUT'));

export const renew = (): Promise<HttpsStatus> => json('/v1/https', { method: 'POST' });

export const disable = (): Promise<HttpsStatus> => json('/v1/https', { method: 'DELETE' });

export const follow = (request: NewFollow): Promise<HttpsStatus> => json('/v1/https/follow', jsonBody(request, 'PUT'));

export const unfollow = (): Promise<HttpsStatus> => json('/v1/https/follow', { method: 'DELETE' });
