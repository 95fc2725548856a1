<!-- The last run of each off-site backup, and its age. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type BackupInfo } from '$lib/api';
	import { ago, bytes, plural } from '$lib/format/format';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Icon from './Icon.svelte';

	const REFRESH_MS = 30_000;

	const backups = new Remote(api.backups.list);
	onMount(() => backups.poll(REFRESH_MS));

	function summary({ name, last, running }: BackupInfo): string {
		const state = last ? `${ago(last.time, live.now)}, ${plural(last.files, 'file')}, ${bytes(last.bytes, settings.units)}` : 'no run has finished yet';
		return `${name}: ${state}.${running ? ` ${running.node} is working on it.` : ''}`;
	}

	function faults({ problem, last, attempts }: BackupInfo): string[] {
		const failures = attempts.filter(({ error }) => error).map(({ task, error }) => `The last ${task} failed: ${error}.`);
		return [...(problem ? [`It ${problem}.`] : []), ...(last?.skipped ? [`${plural(last.skipped, 'file')} could not be read.`] : []), ...failures];
	}
</script>

{#if backups.value?.length}
	<section class="card" data-testid="backups">
		<header><h2>Last backup</h2></header>
		<div class="body">
			{#each backups.value as backup (backup.name)}
				{@const wrong = faults(backup)}
				<p class="row"><Icon name={wrong.length ? 'warn' : backup.last ? 'check' : 'wait'} size={16} /><span class="break">{[summary(backup), ...wrong].join(' ')}</span></p>
			{/each}
		</div>
	</section>
{/if}
