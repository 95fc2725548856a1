<!-- The machines and their states. Those that are not running come first. -->
<script lang="ts">
	import { count } from '$lib/format/format';
	import { MACHINE_STYLES, presenceText } from '$lib/format/health';
	import { live } from '$lib/state/live.svelte';
	import Icon from '../Icon.svelte';

	const MAX_LISTED = 12;

	const machines = $derived([...live.machines].sort((a, b) => Number(a.state === 'running') - Number(b.state === 'running')));
</script>

<ul class="row wrap" aria-label="Machines">
	{#each machines.slice(0, MAX_LISTED) as machine (machine.id)}
		<li data-machine={machine.id}>
			<a class="row break tone-{MACHINE_STYLES[machine.state].tone}" href="/nodes/{encodeURIComponent(machine.id)}">
				<Icon name="node" /><span><strong>{machine.id}</strong> {presenceText(machine, live.now)}</span>
			</a>
		</li>
	{/each}
	{#if machines.length > MAX_LISTED}<li><a href="/cluster">and {count(machines.length - MAX_LISTED)} more</a></li>{/if}
</ul>

<style>
	.row {
		gap: 8px;
	}
	a.row {
		padding: 5px 12px 5px 9px;
		border: 1px solid var(--line);
		border-radius: var(--radius-small);
		color: var(--tone);
	}
	strong {
		margin-right: 3px;
		color: var(--text);
		font-weight: 560;
	}
</style>
