/** The word, colour and icon for each state that a node reports. */
import type { HealthWord, MachinePresence, MemberStatus, Summary, SummaryTone } from '$lib/api';
import type { IconName } from '$lib/components/Icon.svelte';
import { plural } from './format';
import { minute } from './history';

export interface StateStyle {
	word: string;
	tone: 'good' | 'info' | 'plain' | 'warn' | 'bad';
	icon: IconName;
}

export const SUMMARY_STYLES: Record<SummaryTone, StateStyle> = {
	good: { word: 'All is well', tone: 'good', icon: 'check' },
	note: { word: 'Running', tone: 'info', icon: 'info' },
	warn: { word: 'Needs attention', tone: 'warn', icon: 'warn' },
	bad: { word: 'Needs action', tone: 'bad', icon: 'cross' }
};

/** The header's word for what Overview shows; null while that is loading. */
export function overallStyle({ link, summary, summaryError }: { link: string; summary: Summary | null; summaryError: unknown }): StateStyle | null {
	if (link === 'lost') return { word: 'not connected', tone: 'bad', icon: 'cross' };
	if (summaryError) return { word: 'State unknown', tone: 'warn', icon: 'warn' };
	return summary && SUMMARY_STYLES[summary.tone];
}

export const HEALTH_STYLES: Record<HealthWord, StateStyle> = {
	ok: { word: 'Healthy', tone: 'good', icon: 'check' },
	degraded: { word: 'Degraded', tone: 'warn', icon: 'wait' },
	'at-risk': { word: 'At risk', tone: 'bad', icon: 'warn' },
	unavailable: { word: 'Unavailable', tone: 'bad', icon: 'cross' }
};

export const MACHINE_STYLES: Record<MachinePresence['state'], StateStyle> = {
	running: { word: 'running', tone: 'good', icon: 'check' },
	restored: { word: 'restored', tone: 'bad', icon: 'warn' },
	starting: { word: 'starting', tone: 'info', icon: 'arrow' },
	leaving: { word: 'leaving', tone: 'info', icon: 'wait' },
	'switched-off': { word: 'switched off', tone: 'plain', icon: 'moon' },
	unfit: { word: 'not working', tone: 'bad', icon: 'warn' },
	unreachable: { word: 'unreachable', tone: 'bad', icon: 'cross' }
};

const GOSSIP_STYLES: Record<MemberStatus, StateStyle> = {
	joining: { word: 'joining', tone: 'info', icon: 'arrow' },
	alive: MACHINE_STYLES.running,
	suspect: { word: 'no answer', tone: 'warn', icon: 'warn' },
	dead: MACHINE_STYLES.unreachable,
	leaving: MACHINE_STYLES.leaving,
	left: { word: 'left', tone: 'plain', icon: 'minus' }
};

/** A machine's state in gossip. Only the summary's `machines` tell a clean stop from a failure, and show an unfit machine. */
export function memberStyle({ id, status }: { id: string; status: MemberStatus }, machines: MachinePresence[]): StateStyle {
	const isAway = status === 'dead' || status === 'suspect';
	if (isAway && machines.some((machine) => machine.id === id && machine.state === 'switched-off')) return MACHINE_STYLES['switched-off'];
	if (status === 'alive' && machines.some((machine) => machine.id === id && machine.state === 'unfit')) return MACHINE_STYLES.unfit;
	return GOSSIP_STYLES[status];
}

/** For example `switched off since 21:10`, in the reader's zone. An earlier day has its date. */
export function presenceText({ state, since }: MachinePresence, now: number): string {
	const { word } = MACHINE_STYLES[state];
	if (!since) return word;
	const time = new Date(since);
	const isToday = time.toDateString() === new Date(now).toDateString();
	return `${word} since ${isToday ? time.toLocaleTimeString(undefined, { timeStyle: 'short' }) : minute(since)}`;
}

/** The number of health's problems. Without any, the summary may still warn, as it does of a failed backup. */
export function problemsText(faults: number, summary: Summary | null): string {
	if (faults > 0) return plural(faults, 'problem');
	const answers = summary ? [summary.files, summary.saving, summary.room] : [];
	const warnings = answers.filter(({ tone }) => tone === 'warn' || tone === 'bad');
	return warnings.map(({ text }) => text).join(' ') || 'No problems';
}
