/** The settings and the state of an alert, as the UI presents them. */
import type { AlertInfo, Health, HealthProblem, NewAlert } from '$lib/api';
import { duration } from './format';

/** The node sends a heartbeat this often within `after_secs`. */
const BEATS_PER_DELAY = 2;

/** `minutes` is how long a problem must last, or for a heartbeat the time between two. */
export function newAlert(url: string, heartbeat: boolean, minutes: number): NewAlert {
	return { url: url.trim(), heartbeat, after_secs: minutes * 60 * (heartbeat ? BEATS_PER_DELAY : 1) };
}

export function schedule({ heartbeat, after_secs }: AlertInfo): string {
	return heartbeat ? `sent every ${duration(after_secs / BEATS_PER_DELAY)}` : `announces a problem that has lasted ${duration(after_secs)}`;
}

/** The problems which say that this alert's receiver keeps failing. */
export function deliveryProblems({ id }: AlertInfo, health: Pick<Health, 'problems'> | null): HealthProblem[] {
	return (health?.problems ?? []).filter(({ kind, subject }) => kind === 'alert-failing' && subject === id);
}
