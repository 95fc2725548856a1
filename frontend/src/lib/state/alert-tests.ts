/** The alerts whose latest test from this browser arrived. The cluster keeps no record of tests. */
import { SvelteSet } from 'svelte/reactivity';
import { api } from '$lib/api';
import { load, save } from './stored';

const KEY = 'tested-alerts';
/** A cluster has no more alerts. */
const MAX_KEPT = 16;

export const testedAlerts = new SvelteSet(load('local', KEY, (value) => (Array.isArray(value) ? value.map(String) : null)));

const remember = (): void => save('local', KEY, [...testedAlerts].slice(-MAX_KEPT));

export async function testAlert(id: string): Promise<void> {
	testedAlerts.delete(id);
	remember();
	await api.alerts.test(id);
	testedAlerts.add(id);
	remember();
}
