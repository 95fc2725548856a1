<!-- Adds machines, and fits the number of copies to them. -->
<script lang="ts">
	import type { RedundancyGoal } from '$lib/api';
	import { live } from '$lib/state/live.svelte';
	import { advises } from '$lib/state/setup';
	import MachineList from '../health/MachineList.svelte';
	import Icon from '../Icon.svelte';
	import InviteDialog from '../InviteDialog.svelte';
	import RedundancyDialog from '../storage/RedundancyDialog.svelte';

	const SHAPES = [
		{ name: 'One machine', effect: 'Files have one copy. If its disk fails, you need the backup.' },
		{ name: 'Two machines', effect: 'Two copies survive a failed disk. But while either machine is off, you can only read, not save.' },
		{ name: 'Three or more', effect: 'You keep working while one is off. With two copies, the third can be a Raspberry Pi.' }
	];

	const machineCount = $derived(live.machines.length);
	let isInviting = $state(false);
	let goal = $state.raw<RedundancyGoal | null>(null);
</script>

<p class="muted">One machine with a backup is a good start. You can add more at any time.</p>
<ul class="grid shapes">
	{#each SHAPES as { name, effect }, index (name)}
		<li aria-current={index + 1 === Math.min(machineCount, SHAPES.length)}><strong>{name}</strong><p class="muted">{effect}</p></li>
	{/each}
</ul>
<section class="card">
	<header><h2>Your machines</h2></header>
	<div class="body grid">
		<MachineList />
		<p class="row wrap">
			<button class="button" onclick={() => (isInviting = true)}><Icon name="plus" />Add a machine</button>
			{#if live.summary && advises(live.summary, 'choose-redundancy')}
				<button class="button primary" onclick={() => (goal = { setting: '2' })}>Keep two copies</button>
			{:else if live.summary && advises(live.summary, 'add-machine') && machineCount < SHAPES.length}
				<button class="button primary" onclick={() => (goal = { setting: String(machineCount) })}>Stay with {machineCount === 1 ? 'one machine' : 'two machines'}</button>
			{/if}
		</p>
	</div>
</section>
{#if live.summary && advises(live.summary, 'start-machine')}<p class="hint">This step stays open while a machine is off.</p>{/if}

{#if isInviting}<InviteDialog onclose={() => (isInviting = false)} />{/if}
{#if goal}<RedundancyDialog {goal} onclose={() => (goal = null)} />{/if}

<style>
	.shapes {
		grid-template-columns: repeat(auto-fit, minmax(200px, 1fr));
	}
	li {
		padding-left: 12px;
		border-left: 3px solid var(--line);
	}
	[aria-current='true'] {
		border-color: var(--accent);
		color: var(--accent);
	}
</style>
