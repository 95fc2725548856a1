import { describe, expect, it } from 'vitest';
import type { AlertInfo, HealthProblem } from '$lib/api';
import { deliveryProblems, newAlert, schedule } from './alerts';

const alert: AlertInfo = { id: '0a1b2c3d', server: 'https://ntfy.test', heartbeat: false, after_secs: 600 };

describe('an alert', () => {
	it('waits for the minutes that were entered', () => {
		expect(newAlert(' https://ntfy.test/a\n', false, 10)).toEqual({ url: 'https://ntfy.test/a', heartbeat: false, after_secs: 600 });
		expect(schedule(alert)).toBe('announces a problem that has lasted 10 min');
	});

	it('that is a heartbeat is entered and shown by its interval, which is half its delay', () => {
		expect(newAlert('https://monitor.test/a', true, 5).after_secs).toBe(600);
		expect(schedule({ ...alert, heartbeat: true })).toBe('sent every 5 min');
	});

	it('has only the problems of its own receiver', () => {
		const problem = (kind: string, subject: string): HealthProblem => ({ kind, subject, severity: 'degraded', since: '2026-03-01T12:00:00.000Z', text: '' });
		const own = problem('alert-failing', alert.id);
		expect(deliveryProblems(alert, { problems: [problem('alert-failing', 'ffffffff'), problem('backup-late', alert.id), own] })).toEqual([own]);
		expect(deliveryProblems(alert, {})).toEqual([]);
	});
});
