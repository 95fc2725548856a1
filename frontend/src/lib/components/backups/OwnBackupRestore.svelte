<!-- Restores from one of this cluster's backups, whose password the cluster has. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { machineOf } from '$lib/format/backups';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import Loaded from '../Loaded.svelte';
	import OtherMachineNotice from './OtherMachineNotice.svelte';
	import RestoreForm from './RestoreForm.svelte';

	const { name }: { name: string } = $props();

	const repository = new Remote(async (signal) => {
		const backup = (await api.backups.list(signal)).find((each) => each.name === name);
		if (!backup) throw new Error(`There is no backup named ${name}.`);
		const machine = machineOf(backup.target);
		if (machine !== null && machine !== live.me) return { machine };
		return { listing: await api.backups.snapshots({ backup: name }, signal) };
	});
	onMount(() => repository.start());
</script>

<Loaded remote={repository}>
	{#snippet children({ machine, listing })}
		{#if listing}<RestoreForm source={{ backup: name }} {listing} />
		{:else if machine}<OtherMachineNotice {machine} />{/if}
	{/snippet}
</Loaded>
