import * as access from './access';
import * as browse from './browse';
import * as client from './client';
import * as folders from './folders';
import * as handover from './handover';
import * as quotas from './quotas';

export const api = { ...client, access, browse, folders, handover, quotas };
export { ApiError, Unreachable } from './http';
export type { Head } from './client';
export type { Outcome, Progress } from './folders';
export type * from './types';
