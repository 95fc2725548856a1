/** The order and the summary of background tasks. */
import type { NodeTasks, TaskState, TaskStatus } from '$lib/api';
import { plural } from './format';

/** The most urgent first. */
const STATES: TaskState[] = ['failing', 'overdue', 'retrying', 'ok'];

const rank = (task: TaskStatus): number => STATES.indexOf(task.state);

/** A node that does not answer comes after those with a task that is a problem, and before the others. */
function nodeRank({ answered, tasks }: NodeTasks): number {
	if (!answered) return STATES.indexOf('retrying') - 0.5;
	return Math.min(STATES.indexOf('ok'), ...tasks.map(rank));
}

/** Sorts the nodes, and the tasks of each, by urgency. Equally urgent ones keep their order. */
export function urgentFirst(nodes: NodeTasks[]): NodeTasks[] {
	const sorted = nodes.map((node) => ({ ...node, tasks: [...node.tasks].sort((a, b) => rank(a) - rank(b)) }));
	return sorted.sort((a, b) => nodeRank(a) - nodeRank(b));
}

/** `12 tasks: 1 failing, 11 ok` */
export function summary({ answered, tasks }: NodeTasks): string {
	if (!answered) return 'did not answer';
	const counts = STATES.flatMap((state) => {
		const { length } = tasks.filter((task) => task.state === state);
		return length ? [`${length} ${state}`] : [];
	});
	return `${plural(tasks.length, 'task')}: ${counts.join(', ')}`;
}
