<!-- The cluster's backups. `adding` opens the dialog for a new one at once. -->
<script lang="ts">
	import { onMount, untrack } from 'svelte';
	import { api } from '$lib/api';
	import { live } from '$lib/state/live.svelte';
	import { dropQuery } from '$lib/state/query';
	import { Remote } from '$lib/state/remote.svelte';
	import Icon from '../Icon.svelte';
	import Loaded from '../Loaded.svelte';
	import AddBackupDialog from './AddBackupDialog.svelte';
	import BackupRow from './BackupRow.svelte';

	const { adding }: { adding: boolean } = $props();

	const REFRESH_MS = 2_000;

	const backups = new Remote(api.backups.list);
	let isAdding = $state(untrack(() => adding));

	onMount(() => backups.poll(REFRESH_MS));

	function onclose(): void {
		isAdding = false;
		dropQuery('add');
		void backups.load();
		void live.refresh();
	}
</script>

<section class="card">
	<header>
		<h2>Your backups</h2>
		<button class="button small" class:primary={backups.value?.length === 0} onclick={() => (isAdding = true)}><Icon name="plus" size={16} />Add a backup</button>
	</header>
	<Loaded remote={backups}>
		{#snippet children(all)}
			<ul class="card-rows">
				{#each all as backup (backup.name)}
					<BackupRow {backup} onchange={() => backups.load()} />
				{:else}
					<li class="muted">There is no backup yet. You need an S3 bucket or a spare disk.</li>
				{/each}
			</ul>
		{/snippet}
	</Loaded>
</section>

{#if isAdding && live.me}<AddBackupDialog {onclose} />{/if}
