import type { Durability } from '$lib/api';

/** When an upload counts as saved, in a household's words. */
export const DURABILITIES: Record<Durability, { label: string; meaning: string }> = {
	fast: { label: 'Fast', meaning: 'when one machine has it' },
	quorum: { label: 'Standard', meaning: 'when most of its copies are stored' },
	all: { label: 'Thorough', meaning: 'when all of its copies are stored' }
};
