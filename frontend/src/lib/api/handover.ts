/** Keeps a tab signed in when it moves to another node: the token travels in the URL as an encrypted, short-lived ticket. */
import { post } from './client';
import { json } from './http';
import type { HandedOver, Handover } from './types';

const PREFIX = '#handover=';

/** Asks this node for a ticket. The result is the fragment to append to the other node's URL. */
export const issue = async (): Promise<string> => PREFIX + (await json<Handover>('/v1/handover')).ticket;

/** Whether a URL fragment carries a ticket. */
export const isIn = (fragment: string): boolean => fragment.startsWith(PREFIX);

/** The token for the ticket in a URL fragment. @throws {ApiError} with status 401 if the ticket has expired. */
export const redeem = async (fragment: string): Promise<string> =>
	(await post<HandedOver>('/v1/handover', { ticket: fragment.slice(PREFIX.length) })).token;
