/** The outcome of each alert's latest test from this browser. The cluster keeps no record of tests. */
import { SvelteSet } from 'svelte/reactivity';
import { api } from '$lib/api';
import { load, save } from './stored';

const ARRIVED_KEY = 'tested-alerts';
const FAILED_KEY = 'failed-alerts';
/** A cluster has no more alerts. */
const MAX_KEPT = 16;

const loadIds = (key: string) => new SvelteSet(load('local', key, (value) => (Array.isArray(value) ? value.map(String) : null)));

export const testedAlerts = loadIds(ARRIVED_KEY);
export const failedAlerts = loadIds(FAILED_KEY);

function remember(): void {
	save('local', ARRIVED_KEY, [...testedAlerts].slice(-MAX_KEPT));
	save('local', FAILED_KEY, [...failedAlerts].slice(-MAX_KEPT));
}

export async function testAlert(id: string): Promise<void> {
	testedAlerts.delete(id);
	failedAlerts.delete(id);
	remember();
	try {
		await api.alerts.test(id);
		testedAlerts.add(id);
	} catch (error) {
		failedAlerts.add(id);
		throw error;
	} finally {
		remember();
	}
}
