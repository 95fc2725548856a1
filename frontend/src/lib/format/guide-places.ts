/** The section of the guide for each kind of problem and each remedy. */
import type { GuidePlace } from './guide';

type Topic = [page: string, section: string, kinds: string];

const FALLBACK: GuidePlace = { page: 'TROUBLESHOOTING', section: 'health-is-not-ok' };

export const PROBLEMS: Topic[] = [
	['RECOVERY', 'a-file-is-damaged', 'chunks-missing chunks-unreadable corruption'],
	['RECOVERY', 'a-lost-or-damaged-database', 'catalog-unreadable'],
	['RECOVERY', 'machines-were-restored', 'database-restored newer-database-copy'],
	['CONCEPTS', 'the-cluster-repairs-itself', 'single-copy under-replicated copies-queued comparing rebalancing'],
	['CONCEPTS', 'a-majority-decides', 'no-majority'],
	['CODING', 'watch-the-margin', 'margin'],
	['OPERATIONS', 'when-a-node-is-down', 'member-away member-kept'],
	['OPERATIONS', 'remove-a-node', 'command-waiting'],
	['OPERATIONS', 'change-the-number-of-copies', 'too-few-members one-copy'],
	['OPERATIONS', 'release-orphaned-chunks', 'unclaimed-chunks'],
	['OPERATIONS', 'limit-background-work', 'repair-paused scrub-paused'],
	['OPERATIONS', 'get-alerts', 'alert-failing'],
	['TROUBLESHOOTING', 'a-node-does-not-start', 'not-ready'],
	['NETWORKS', 'slow-links', 'slow-links lagging'],
	['NETWORKS', 'ports', 'broken-link'],
	['NETWORKS', 'nodes-behind-nats', 'single-relay'],
	['DISKS', 'free-space', 'full'],
	['DISKS', 'a-disk-that-drops-out', 'disk writes-failing'],
	['STORAGE', 'database-copies', 'database-copy'],
	['STORAGE', 'adopted-disks', 'adopted-disk'],
	['ACCESS', 'rotate-the-cluster-key-or-api-token', 'api-tokens keys-at-risk'],
	['THEFT', '2-lock-the-machine-out', 'lock-out-unfinished'],
	['HTTPS', 'renewal', 'certificate'],
	['ADDRESS', 'across-homes', 'dynamic-dns'],
	['BACKUP', 'check-that-it-works', 'backup-late backup-damaged backup-unpruned'],
	['BACKUP', 'let-the-backup-repair-rot', 'repaired-from-backup'],
	['TWO-WAY', 'see-what-it-is-doing', 'sync-stuck']
];

export const REMEDIES: Topic[] = [
	['INSTALL', 'add-a-machine', 'add-machine'],
	['UPGRADING', '', 'upgrade-machine'],
	['BACKUP', '', 'add-backup'],
	['BACKUP', 'check-that-it-works', 'check-backup run-backup'],
	['OPERATIONS', 'get-alerts', 'add-alert check-alert'],
	['OPERATIONS', 'change-the-number-of-copies', 'choose-redundancy'],
	['OPERATIONS', 'when-a-node-is-down', 'start-machine'],
	['OPERATIONS', 'limit-background-work', 'resume-repair resume-scrub'],
	['DISKS', 'free-space', 'free-room'],
	['DISKS', 'a-disk-that-drops-out', 'check-disks fix-writes'],
	['HTTPS', 'renewal', 'check-https'],
	['RECOVERY', 'machines-were-restored', 'readmit-machines'],
	['RECOVERY', 'export-the-files-from-the-disks', 'export-unnamed'],
	['THEFT', '4-replace-backups-and-alerts', 'replace-backup replace-alert replace-dynamic-dns replace-oidc-secret'],
	['THEFT', '5-let-people-back-in', 'link-admin']
];

function placeIn(topics: Topic[], kind: string): GuidePlace {
	const topic = topics.find(([, , kinds]) => kinds.split(' ').includes(kind));
	return topic ? { page: topic[0], section: topic[1] } : FALLBACK;
}

export const placeOfProblem = (kind: string): GuidePlace => placeIn(PROBLEMS, kind);

export const placeOfRemedy = (action: string): GuidePlace => placeIn(REMEDIES, action);
