/** What the UI can do about each remedy of the summary. */
import { api, type Accepted, type Remedy } from '$lib/api';
import { OWNER_PAGES } from './screens';

/** `run` sends a request. `href` opens a page, after the request if there is one. */
export interface RemedyButton {
	label: string;
	run?: () => Promise<unknown>;
	href?: string;
}

function requireAccepted(answer: Accepted): void {
	const refusal = answer.nodes.find(({ accepted }) => !accepted);
	if (refusal) throw new Error(`Not on ${refusal.node}: ${refusal.detail ?? 'no answer'}`);
}

/** Null for a remedy that needs a person at the machine, and for an unknown one. */
export function buttonFor(remedy: Remedy): RemedyButton | null {
	const subject = remedy.subject ?? '';
	const buttons: Record<string, RemedyButton> = {
		'add-machine': { label: 'Add a machine', href: '/cluster?add' },
		'add-backup': { label: 'Add a backup', href: `${OWNER_PAGES.backups}?add` },
		'add-alert': { label: 'Add an alert', href: '/settings?add-alert' },
		'choose-redundancy': { label: 'Choose the redundancy', href: OWNER_PAGES.redundancy },
		'run-backup': { label: 'Back up now', run: () => api.backups.queue(subject, 'run'), href: OWNER_PAGES.backups },
		'resume-repair': { label: 'Resume repair', run: () => api.repair('resume', { all: true }).then(requireAccepted) },
		'resume-scrub': { label: 'Resume the check', run: () => api.scrub('resume').then(requireAccepted) },
		'free-room': { label: 'Show the disks', href: OWNER_PAGES.disks },
		'check-disks': { label: 'Show the disks', href: `${OWNER_PAGES.disks}?node=${encodeURIComponent(subject)}` },
		'check-backup': { label: 'Show the backups', href: OWNER_PAGES.backups },
		'check-alert': { label: 'Show the alerts', href: '/settings' },
		'check-https': { label: 'Show https', href: OWNER_PAGES.https },
		'link-admin': { label: 'Show the people', href: '/people' },
		'replace-backup': { label: 'Show the backups', href: OWNER_PAGES.backups },
		'replace-alert': { label: 'Show the alerts', href: '/settings' },
		'replace-dynamic-dns': { label: 'Show https', href: OWNER_PAGES.https },
		'replace-oidc-secret': { label: 'Show the provider', href: '/people' },
		'check-tasks': { label: 'Show the tasks', href: OWNER_PAGES.tasks }
	};
	return buttons[remedy.action] ?? null;
}
