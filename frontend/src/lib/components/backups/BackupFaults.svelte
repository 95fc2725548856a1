<!-- Shows a failed run at once. The summary reports a backup only when it is late. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { faultsOf } from '$lib/format/backups';
	import { Remote } from '$lib/state/remote.svelte';
	import Notice from '../Notice.svelte';

	const REFRESH_MS = 30_000;

	const backups = new Remote(api.backups.list);
	onMount(() => backups.poll(REFRESH_MS));
</script>

{#each backups.value ?? [] as backup (backup.name)}
	{@const faults = faultsOf(backup)}
	{#if faults.length > 0 && !backup.problem}<Notice tone="warn" text="Backup {backup.name}: {faults.join(' ')}" />{/if}
{/each}
