/** The section of the guide for each remedy of the summary. Those of the problems come with the guide. */
import { GENERAL_ADVICE, type GuidePlace } from './guide';

type Topic = [page: string, section: string, actions: string];

export const REMEDIES: Topic[] = [
	['INSTALL', 'add-a-machine', 'add-machine'],
	['UPGRADING', '', 'upgrade-machine'],
	['BACKUP', '', 'add-backup'],
	['BACKUP', 'check-that-it-works', 'check-backup run-backup'],
	['OPERATIONS', 'get-alerts', 'add-alert check-alert'],
	['OPERATIONS', 'change-the-number-of-copies', 'choose-redundancy'],
	['DISKS', 'replace-a-dead-machine', 'start-machine'],
	['OPERATIONS', 'limit-background-work', 'resume-repair resume-scrub'],
	['DISKS', 'free-space', 'free-room'],
	['DISKS', 'a-disk-that-drops-out', 'check-disks fix-writes'],
	['HTTPS', 'renewal', 'check-https'],
	['RECOVERY', 'machines-were-restored', 'readmit-machines'],
	['RECOVERY', 'export-the-files-from-the-disks', 'export-unnamed'],
	['THEFT', '4-replace-backups-and-alerts', 'replace-backup replace-alert replace-dynamic-dns replace-oidc-secret'],
	['THEFT', '5-let-people-back-in', 'link-admin']
];

export function placeOfRemedy(action: string): GuidePlace {
	const topic = REMEDIES.find(([, , actions]) => actions.split(' ').includes(action));
	return topic ? { page: topic[0], section: topic[1] } : GENERAL_ADVICE;
}
