<!-- The background tasks of one node, each with its last success and its last error. -->
<script lang="ts">
	import type { TaskState, TaskStatus } from '$lib/api';
	import { ago, dateTime, plural } from '$lib/format/format';
	import { live } from '$lib/state/live.svelte';
	import Icon, { type IconName } from '../Icon.svelte';

	const { tasks }: { tasks: TaskStatus[] } = $props();

	const BADGES: Record<TaskState, { tone: string; icon: IconName }> = {
		ok: { tone: 'good', icon: 'check' },
		retrying: { tone: 'warn', icon: 'retry' },
		failing: { tone: 'bad', icon: 'cross' },
		overdue: { tone: 'bad', icon: 'wait' }
	};
</script>

{#snippet when(time: string)}<time datetime={time} title={dateTime(time)}>{ago(time, live.now)}</time>{/snippet}

<ul>
	{#each tasks as task, i (i)}
		{@const { tone, icon } = BADGES[task.state]}
		<li class="break" data-task={task.name}>
			<span class="badge tone-{tone}"><Icon name={icon} size={14} />{task.state}</span>
			<div>
				<p class="label">{task.name}</p>
				<p class="hint">{task.purpose}</p>
			</div>
			<div class="outcome">
				<p><span class="muted">Last success:</span> {#if task.last_success}{@render when(task.last_success)}{:else}none yet{/if}</p>
				{#if task.last_error}
					<p>
						<span class="muted">Last error{#if task.last_error_at}, {@render when(task.last_error_at)}{/if}:</span>
						<span class:error={task.failures > 0}>{task.last_error}</span>
					</p>
				{/if}
				{#if task.failures > 1}<p class="hint">{plural(task.failures, 'attempt')} in a row failed.</p>{/if}
			</div>
		</li>
	{/each}
</ul>

<style>
	li {
		display: grid;
		grid-template-columns: 92px minmax(0, 2fr) minmax(0, 3fr);
		align-items: start;
		justify-items: start;
		gap: 4px 14px;
		padding: 10px 16px;
		border-top: 1px solid var(--line);
	}
	@media (max-width: 760px) {
		li {
			grid-template-columns: minmax(0, 1fr) max-content;
			padding: 10px 14px;
		}
		.badge {
			grid-area: 1 / 2;
		}
		.outcome {
			grid-column: 1 / -1;
		}
	}
</style>
