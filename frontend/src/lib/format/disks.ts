/** The states of a disk in words, what can be done in each, and the setting that lists a machine's disks. */
import type { DiskAction, DiskStatus } from '$lib/api';
import type { StateStyle } from './health';

export const DATA_DIR_ID = '00000000';

export const DISK_STATES: Record<DiskStatus['state'], { word: string; tone: StateStyle['tone']; advice?: string; actions: DiskAction[] }> = {
	ok: { word: 'in use', tone: 'good', actions: ['drain'] },
	full: { word: 'full', tone: 'warn', advice: 'It takes no new data.', actions: ['drain'] },
	draining: { word: 'draining', tone: 'info', advice: 'Its data is moving to the other disks. You can leave this page.', actions: ['resume'] },
	drained: { word: 'drained', tone: 'plain', advice: 'Its data is on the other disks.', actions: ['resume'] },
	'read-only': { word: 'read-only', tone: 'bad', advice: 'Its data is copied to the other disks. Repair or replace it.', actions: ['replace'] },
	failed: { word: 'failed', tone: 'bad', advice: 'Check the disk and its cable, and restart KeplerFS there.', actions: ['replace', 'forget'] },
	missing: { word: 'missing', tone: 'bad', advice: 'Plug it in and mount it, or replace it.', actions: ['replace', 'forget'] },
	unlisted: { word: 'not listed', tone: 'bad', advice: 'It was removed without being drained. Add it again, or give it up.', actions: ['forget'] },
	refused: { word: 'refused', tone: 'bad', advice: "Mount the right disk there. If it is a lost machine's disk, adopt it.", actions: ['adopt'] },
	unused: { word: 'not in use', tone: 'plain', actions: ['replace'] }
};

export const DISK_ACTIONS: Record<DiskAction, { label: string; effect: string; danger?: boolean }> = {
	drain: { label: 'Drain', effect: "Its data moves to this machine's other disks, and it gets no new data." },
	resume: { label: 'Use again', effect: 'The disk gets new data again.' },
	replace: {
		label: 'Replace',
		effect: 'The old disk is given up. Data that only it held must come from a backup.',
		danger: true
	},
	forget: {
		label: 'Give up',
		effect: "Its data is fetched from other machines, and must fit on this machine's other disks. Data that only this disk holds is lost, unless a backup has it.",
		danger: true
	},
	adopt: { label: 'Adopt', effect: 'This machine takes over the disk of a lost machine, with its data. What it does not need moves to the folder `adopted` on that disk.' }
};

/** The data directory has no action, because it holds the database. A folder without a disk has nothing to give up. */
export function actionsFor({ id, state }: DiskStatus): DiskAction[] {
	if (id === DATA_DIR_ID) return [];
	return DISK_STATES[state].actions.filter((action) => action !== 'forget' || id);
}

/** The folders in the machine's `CHUNK_DIRS`. */
export const listedFolders = (disks: DiskStatus[]): string[] => disks.filter(({ id, state }) => id !== DATA_DIR_ID && state !== 'unlisted').map(({ path }) => path);

/** The `CHUNK_DIRS` that makes these the machine's only further disks. */
export const chunkDirs = (folders: string[]): string => [...new Set(folders)].join();
