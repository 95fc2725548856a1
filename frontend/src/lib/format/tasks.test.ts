import { describe, expect, it } from 'vitest';
import type { NodeTasks, TaskState } from '$lib/api';
import { summary, urgentFirst } from './tasks';

const node = (id: string, ...states: TaskState[]): NodeTasks => ({
	node: id,
	answered: true,
	tasks: states.map((state, i) => ({ name: `t${i}`, purpose: '', state, failures: 0 }))
});
const silent: NodeTasks = { node: 'silent', answered: false, tasks: [] };

describe('background tasks', () => {
	it('are sorted by urgency, and otherwise keep their order', () => {
		const [sorted] = urgentFirst([node('a', 'ok', 'retrying', 'overdue', 'ok', 'failing')]);
		expect(sorted?.tasks.map(({ name }) => name)).toEqual(['t4', 't2', 't1', 't0', 't3']);
	});

	it('put their node first if they are a problem', () => {
		const nodes = [node('well', 'ok'), node('retrying', 'retrying'), silent, node('overdue', 'ok', 'overdue'), node('failing', 'ok', 'failing')];
		expect(urgentFirst(nodes).map(({ node }) => node)).toEqual(['failing', 'overdue', 'silent', 'retrying', 'well']);
	});

	it('are counted by state', () => {
		expect(summary(node('a', 'ok', 'overdue', 'ok', 'failing'))).toBe('4 tasks: 1 failing, 1 overdue, 2 ok');
	});

	it('are not called ok when a node does not answer', () => {
		expect(summary(silent)).toBe('did not answer');
	});
});
