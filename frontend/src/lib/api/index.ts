import * as access from './access';
import * as backups from './backups';
import * as browse from './browse';
import * as client from './client';
import * as folders from './folders';
import * as handover from './handover';
import * as history from './history';
import * as quotas from './quotas';
import * as restore from './restore';
import * as users from './users';

export const api = { ...client, access, backups, browse, folders, handover, history, quotas, restore, users };
export { ApiError, Unreachable } from './http';
export type { Picture } from './browse';
export type { Head } from './client';
export type { Outcome, Progress } from './folders';
export type { RestoreChange, Restored } from './restore';
export type * from './types';
