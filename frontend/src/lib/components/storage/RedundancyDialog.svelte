<!-- Compares the present redundancy with another, and changes to it. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type RedundancyGoal } from '$lib/api';
	import { bytes } from '$lib/format/format';
	import { settingName } from '$lib/format/shards';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import ErrorNotice from '../ErrorNotice.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Loaded from '../Loaded.svelte';
	import Notice from '../Notice.svelte';

	const { goal, onclose }: { goal: RedundancyGoal; onclose: () => void } = $props();

	const preview = new Remote((signal) => api.redundancy.preview(goal, signal));
	const isPossible = $derived(!!preview.value?.plan?.outlook && !preview.value.plan.refusal);
	const size = (value: number) => bytes(value, settings.units);

	onMount(() => preview.start());

	async function change(): Promise<void> {
		await api.redundancy.change(goal);
		void live.refresh();
	}
</script>

{#snippet row(label: string, now: string | number, after: string | number)}
	<tr><th scope="row">{label}</th><td class="right">{now}</td><td class="right" class:label={now !== after}>{after}</td></tr>
{/snippet}

<ActionDialog title="Use {settingName(goal.setting)}?" label="Confirm" disabled={!isPossible} action={change} {onclose}>
	<Loaded remote={preview}>
		{#snippet children({ plan, outlook })}
			{#if plan?.refusal}
				<ErrorNotice text="This is not possible: {plan.refusal}" />
			{:else if plan?.outlook}
				<table class="table">
					<thead><tr><td></td><th class="right">Now</th><th class="right">After</th></tr></thead>
					<tbody>
						{@render row('Room for files', size(outlook.usable_bytes), size(plan.outlook.usable_bytes))}
						{@render row('Used on all disks', size(plan.bytes_before), size(plan.bytes_after))}
						{@render row('Machines that may be lost', outlook.tolerates, plan.tolerates)}
						{@render row('Machines that may be off while you save', outlook.may_be_off, plan.outlook.may_be_off)}
					</tbody>
				</table>
				<p>{plan.bytes_to_move > 0 ? `About ${size(plan.bytes_to_move)} will move between the machines. You can keep working meanwhile.` : 'No data has to move. You can change this again when you add a machine.'}</p>
				{#each plan.warnings as text (text)}<Notice tone="warn" {text} />{/each}
			{:else}
				<p>Nothing would change.</p>
			{/if}
		{/snippet}
	</Loaded>
	{#snippet help()}<GuideLink page="OPERATIONS" section="change-the-number-of-copies" text="Help" />{/snippet}
</ActionDialog>

<style>
	.table tr > * {
		padding: 8px 0 8px 14px;
		white-space: nowrap;
	}
	.table tbody th {
		padding-left: 0;
		white-space: normal;
	}
</style>
