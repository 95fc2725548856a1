/** The settings and the state of an alert, as the UI presents them. */
import type { AlertInfo, Health, HealthProblem, NewAlert, NewEmailAlert } from '$lib/api';
import { duration } from './format';

/** The node sends a heartbeat this often within `after_secs`. */
const BEATS_PER_DELAY = 2;

/** `minutes` is how long a problem must last, or for a heartbeat the time between two. */
export function newAlert(url: string, heartbeat: boolean, minutes: number): NewAlert {
	return { url: url.trim(), heartbeat, after_secs: minutes * 60 * (heartbeat ? BEATS_PER_DELAY : 1) };
}

export type EmailForm = Record<'to' | 'server' | 'user' | 'password' | 'from', string>;

/** An empty field is left out, and gets the node's default. */
export function newEmailAlert({ to, server, user, password, from }: EmailForm, minutes: number): NewEmailAlert {
	return { to, server, user: user.trim() || undefined, password: password.trim() || undefined, from: from.trim() || undefined, after_secs: minutes * 60 };
}

export const isEmail = ({ server }: AlertInfo): boolean => /^smtps?:/.test(server);

export function schedule({ heartbeat, after_secs }: AlertInfo): string {
	return heartbeat ? `sent every ${duration(after_secs / BEATS_PER_DELAY)}` : `announces a problem that has lasted ${duration(after_secs)}`;
}

/** The problems which say that this alert's receiver keeps failing. */
export function deliveryProblems({ id }: AlertInfo, health: Pick<Health, 'problems'> | null): HealthProblem[] {
	return (health?.problems ?? []).filter(({ kind, subject }) => kind === 'alert-failing' && subject === id);
}
