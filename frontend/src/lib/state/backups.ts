/** The operations on backups that take more than one response: adding one, and restoring from one. */
import { api, Unreachable, type BackupRestored, type BackupRestoreEvent, type BackupRestorePlan, type BackupSnapshotRestore, type NewBackup, type Progress } from '$lib/api';
import { messageOf } from '$lib/format/errors';

const POLL_MS = 500;
/** A running task renews its lease far more often than this. */
const STALL_MS = 180_000;
/** The most changes, failures and warnings that a report lists. Its total counts them all. */
export const MAX_LISTED = 100;

export interface RestoreReport {
	plan?: BackupRestorePlan;
	changes: Extract<BackupRestoreEvent, { type: 'change' }>[];
	/** The number of files that have other content now, and stay as they are. */
	kept: number;
	/** The reason for each other name that was not restored. */
	problems: Map<string, string>;
	warnings: string[];
	total: BackupRestored;
}

/** Adds a backup, and removes it again if its repository does not open. */
export async function addBackup(backup: NewBackup): Promise<void> {
	await api.backups.add(backup);
	const problem = await openingProblem(backup.name);
	if (problem === null) return;
	try {
		await api.backups.remove(backup.name);
	} catch (cause) {
		throw new Error(`The backup does not work: ${problem}. Removing it failed too: ${messageOf(cause)}`, { cause });
	}
	throw new Error(`The backup was not added: ${problem}`);
}

/** Waits for a new backup's first task. Returns why it failed, or null. */
async function openingProblem(name: string): Promise<string | null> {
	let revision = 0;
	let changedAt = Date.now();
	while (Date.now() - changedAt < STALL_MS) {
		await new Promise((resolve) => setTimeout(resolve, POLL_MS));
		// A failed poll says nothing about the backup, and counts as no progress.
		const backups = await api.backups.list().catch(() => []);
		const backup = backups.find((each) => each.name === name);
		if (!backup) continue;
		const attempt = backup.attempts.find(({ task }) => task === 'open');
		if (attempt) return attempt.error ?? null;
		if (backup.waiting_for) return `${backup.waiting_for}, which has the disk, is not running`;
		if (backup.revision > revision) {
			revision = backup.revision;
			changedAt = Date.now();
		}
	}
	return 'no machine has reported on it';
}

/** Follows a restore or a dry run to its end. @throws if it stops early. */
export async function restoreBackup(request: BackupSnapshotRestore, onProgress: (bytes: Progress) => void, signal: AbortSignal): Promise<RestoreReport> {
	const report: Omit<RestoreReport, 'total'> = { changes: [], kept: 0, problems: new Map(), warnings: [] };
	for await (const event of api.backups.restore(request, signal)) {
		switch (event.type) {
			case 'plan':
				report.plan = event;
				break;
			case 'progress':
				onProgress(event);
				break;
			case 'change':
				if (report.changes.length < MAX_LISTED) report.changes.push(event);
				break;
			case 'warning':
				if (report.warnings.length < MAX_LISTED) report.warnings.push(event.text);
				break;
			case 'failed':
				if (event.code === 'exists') report.kept += 1;
				else if (report.problems.size < MAX_LISTED) report.problems.set(event.name, event.problem);
				break;
			case 'stopped':
				throw new Error(event.problem);
			case 'total':
				return { ...report, total: event };
		}
	}
	throw new Unreachable('the response was interrupted');
}
