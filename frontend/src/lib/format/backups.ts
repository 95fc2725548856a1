/** The forms of a backup as the API takes them, and its state in words. */
import type { BackupChange, BackupInfo, BackupProposal, BackupRestorePlan, BackupTask, S3Credentials } from '$lib/api';
import { plural } from './format';
import { DAY_SECS } from './history';
import { trimSlashes } from './names';

/** Where a repository is, as typed. */
export interface TargetForm {
	kind: 'bucket' | 'disk';
	server: string;
	bucket: string;
	keyId: string;
	secret: string;
	region: string;
	machine: string;
	folder: string;
}

/** The settings that can be changed later, as typed. */
export interface ScheduleForm {
	everySecs: number;
	/** One folder on each line. */
	excludes: string;
	keep: Record<'daily' | 'weekly' | 'monthly' | 'yearly', number>;
	megabytesPerSecond: number | null;
	samplePercent: number;
}

/** Without the letters that look like digits. */
const PASSWORD_ALPHABET = '0123456789abcdefghjkmnpqrstvwxyz';
const DEFAULT_SAMPLE_PERCENT = 30;
const MEGABYTE = 1e6;

export const TASK_WORDS: Record<BackupTask, { noun: string; activity: string }> = {
	open: { noun: 'connection', activity: 'Connecting' },
	run: { noun: 'run', activity: 'Backing up' },
	check: { noun: 'check', activity: 'Checking' },
	prune: { noun: 'clean-up', activity: 'Deleting old snapshots' }
};

export const emptyTarget = (machine: string): TargetForm => ({ kind: 'bucket', server: '', bucket: '', keyId: '', secret: '', region: '', machine, folder: '' });

/** The server may be a host name, a URL, or a whole target from a recovery sheet. */
export function toTarget(form: TargetForm): { target: string; s3?: S3Credentials } {
	if (form.kind === 'disk') return { target: `${form.machine}:${form.folder.trim()}` };
	const server = trimSlashes(form.server);
	const url = server.includes('://') ? server : `https://${server}`;
	const start = /^s3(\+vhost)?:/.test(url) ? url : `s3:${url}`;
	const bucket = trimSlashes(form.bucket);
	return {
		target: bucket === '' ? start : `${start}/${bucket}`,
		s3: { key_id: form.keyId.trim(), secret: form.secret.trim(), region: form.region.trim() || null }
	};
}

/** The machine that has a target's disk; null for a bucket. */
export const machineOf = (target: string): string | null => /^([^:]+):\//.exec(target)?.[1] ?? null;

/** The form of a backup, or with the defaults for a new one. */
export function scheduleOf(backup?: BackupInfo): ScheduleForm {
	const options = backup?.options;
	return {
		everySecs: backup?.every_secs ?? DAY_SECS,
		excludes: options?.excludes?.join('\n') ?? '',
		keep: { daily: 7, weekly: 4, monthly: 12, yearly: 0, ...options?.keep },
		megabytesPerSecond: options?.bytes_per_second ? options.bytes_per_second / MEGABYTE : null,
		samplePercent: options?.sample_percent ?? DEFAULT_SAMPLE_PERCENT
	};
}

export function toOptions(form: ScheduleForm): NonNullable<BackupProposal['options']> {
	return {
		excludes: form.excludes.split('\n').map(trimSlashes).filter(Boolean),
		keep: { ...form.keep },
		bytes_per_second: form.megabytesPerSecond ? Math.round(form.megabytesPerSecond * MEGABYTE) : null,
		sample_percent: form.samplePercent
	};
}

export function toChange(form: ScheduleForm): BackupChange {
	const { excludes, bytes_per_second } = toOptions(form);
	return {
		every_secs: form.everySecs,
		excludes,
		keep_daily: form.keep.daily,
		keep_weekly: form.keep.weekly,
		keep_monthly: form.keep.monthly,
		keep_yearly: form.keep.yearly,
		bytes_per_second: bytes_per_second ?? 0,
		sample_percent: form.samplePercent
	};
}

/** A password of 125 bits, in five groups of five characters. */
export function newPassword(): string {
	const character = (byte: number) => PASSWORD_ALPHABET[byte % PASSWORD_ALPHABET.length];
	const group = () => Array.from(crypto.getRandomValues(new Uint8Array(5)), character).join('');
	return Array.from({ length: 5 }, group).join('-');
}

/** What is wrong with a backup, in sentences. */
export function faultsOf({ problem, last, attempts, waiting_for }: BackupInfo): string[] {
	const faults = attempts.filter(({ error }) => error).map(({ task, error }) => `The last ${TASK_WORDS[task].noun} failed: ${error}.`);
	if (problem) faults.unshift(`It ${problem}.`);
	if (last?.skipped) faults.push(`${plural(last.skipped, 'file')} could not be read.`);
	if (waiting_for) faults.push(`${waiting_for}, which has the disk, is not running.`);
	return faults;
}

/** The `to` of a restore, from what was typed; null for the original place. A slash at its end makes it a folder. */
export function restoreDestination(typed: string): string | null {
	const name = trimSlashes(typed);
	if (name === '') return null;
	return typed.trim().endsWith('/') ? `${name}/` : name;
}

/** What a whole restore does about people and settings, as a sentence. */
export function describeSettings({ new_users = 0, has_new_settings }: BackupRestorePlan): string {
	const parts = [...(new_users > 0 ? [plural(new_users, 'person', 'people')] : []), ...(has_new_settings ? ['the missing settings'] : [])];
	if (parts.length === 0) return 'People and settings stay as they are now. A person who was removed does not come back.';
	return `It also brings back ${parts.join(' and ')}.`;
}
