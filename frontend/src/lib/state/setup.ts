/** The first run. Its progress is read from the cluster, so any device can resume it. Only an alert needs another test there. */
import { api, type BackupInfo, type Summary, type UserInfo } from '$lib/api';
import { grant, may } from '$lib/format/grants';
import { OWNER_PAGES } from './screens';
import { session } from './session.svelte';

export const SETUP_STEPS = [
	{ id: 'account', label: 'Account', title: 'Create your account' },
	{ id: 'machines', label: 'Machines', title: 'One machine or more' },
	{ id: 'backup', label: 'Backup', title: 'Keep a backup' },
	{ id: 'alert', label: 'Alert', title: 'Hear of problems' },
	{ id: 'people', label: 'People', title: 'Invite the first person' }
] as const;
export type SetupStep = (typeof SETUP_STEPS)[number]['id'];

export const stepHref = (step: SetupStep | 'end'): string => `${OWNER_PAGES.setup}?step=${step}`;

export const isAdmin = ({ grants }: UserInfo): boolean => may(grants, 'admin', '');

/** An admin without a password cannot sign in, and does not count. */
export function isOnlyAdmin({ name }: UserInfo, users: UserInfo[]): boolean {
	const admins = users.filter((user) => isAdmin(user) && user.has_password);
	return admins.length === 1 && admins[0]?.name === name;
}

export const advises = ({ remedies }: Summary, action: string): boolean => remedies.some((remedy) => remedy.action === action);

export function doneSteps(users: UserInfo[], summary: Summary | null, backups: BackupInfo[], hasTestedAlert: boolean): Record<SetupStep, boolean> {
	const advisesNone = (...actions: string[]): boolean => summary !== null && !actions.some((action) => advises(summary, action));
	return {
		account: users.some((user) => isAdmin(user) && user.has_password),
		// Any number of machines will do, once the number of copies fits it. The summary judges that only while all run.
		machines: advisesNone('start-machine', 'add-machine', 'choose-redundancy'),
		backup: backups.some((backup) => !!backup.complete_at) && advisesNone('check-backup', 'run-backup'),
		alert: hasTestedAlert && advisesNone('check-alert'),
		people: users.length > 1 || users.some((user) => !isAdmin(user))
	};
}

/** Creates an admin, or finishes one whose creation was interrupted, and signs this device in as that user. */
export async function createOwner(name: string, password: string): Promise<void> {
	const users = await api.users.list();
	const isUnfinished = users.some((user) => user.name === name && isAdmin(user) && !user.has_password);
	// An explicit home folder may already have files, which an admin sees anyway.
	const { code, user } = isUnfinished ? await api.users.createWelcome(name) : await api.users.create({ name, home: `${name}/`, grants: grant('admin', '') });
	await session.signInAs({ user: user.name, password, code });
}
