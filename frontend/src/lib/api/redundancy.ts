/** The cluster's number of copies, or its erasure coding scheme. */
import { query } from './client';
import { jsonBody } from './folders';
import { json } from './http';
import type { RedundancyStatus } from './types';

export interface RedundancyGoal {
	/** A number of copies, or a scheme such as `4+2`. */
	setting: string;
	/** Also spread the data by the size of the disks. */
	fit?: boolean;
}

const PATH = '/v1/cluster/redundancy';
/** For a plan, every machine counts its chunks. */
const PLAN_DEADLINE_MS = 120_000;

const parameters = ({ setting, fit }: RedundancyGoal) => (setting.includes('+') ? { to: setting, fit } : { to: 'copies', copies: setting, fit });

export const status = (signal?: AbortSignal): Promise<RedundancyStatus> => json(PATH, { signal });

/** The status with the plan for a change. It changes nothing. */
export const preview = (goal: RedundancyGoal, signal?: AbortSignal): Promise<RedundancyStatus> =>
	json(PATH + query(parameters(goal)), { signal, deadlineMs: PLAN_DEADLINE_MS });

export function change(goal: RedundancyGoal): Promise<RedundancyStatus> {
	const { to, ...options } = parameters(goal);
	return json(PATH + query(options), jsonBody({ redundancy: to }, 'PUT'));
}
