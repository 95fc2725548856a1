/** The background tasks of each node. */
import { json } from './http';
import type { NodeTasks, Tasks } from './types';

/** Needs admin permission on the whole store. */
export const list = async (signal?: AbortSignal): Promise<NodeTasks[]> => (await json<Tasks>('/v1/tasks', { signal })).nodes;
