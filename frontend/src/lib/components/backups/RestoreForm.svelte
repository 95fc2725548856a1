<!-- Chooses a snapshot, what to restore from it, and where to. -->
<script lang="ts">
	import type { BackupSnapshotRestore, BackupSnapshots, BackupSource } from '$lib/api';
	import { restoreDestination } from '$lib/format/backups';
	import { bytes, plural } from '$lib/format/format';
	import { minute } from '$lib/format/history';
	import { trimSlashes } from '$lib/format/names';
	import { settings } from '$lib/state/settings.svelte';
	import Notice from '../Notice.svelte';
	import TextField from '../TextField.svelte';
	import SnapshotBrowser from './SnapshotBrowser.svelte';
	import SnapshotRestoreDialog from './SnapshotRestoreDialog.svelte';

	const { source, listing }: { source: BackupSource; listing: BackupSnapshots } = $props();
	const id = $props.id();

	let snapshot = $state<string>();
	let scope = $state<'path' | 'files' | 'cluster'>('path');
	let path = $state('');
	/** It is sent untrimmed: a name may end with a blank, and a file may be named like a folder. */
	let chosenPath = '';
	let isBrowsing = $state(false);
	let browsedFolder = $state('');
	let destination = $state('');
	let replace = $state(false);
	let request = $state.raw<BackupSnapshotRestore | null>(null);

	function onsubmit(event: SubmitEvent): void {
		event.preventDefault();
		request = { from: source, snapshot, replace, ...selection() };
	}

	function choose(name: string): void {
		chosenPath = name;
		path = name;
		isBrowsing = false;
	}

	function selection(): Pick<BackupSnapshotRestore, 'path' | 'to'> {
		if (scope === 'cluster') return {};
		const exactPath = path === chosenPath ? path : trimSlashes(path);
		const name = scope === 'path' ? exactPath : '';
		const to = restoreDestination(destination);
		// Without a path and a destination, the node would restore people and settings too.
		return name === '' ? { to: to ?? '/' } : { path: name, to };
	}
</script>

{#each listing.damaged as damaged (damaged)}<Notice tone="bad" text="The snapshot {damaged} is damaged. It may be newer than those that are listed." />{/each}
{#if listing.snapshots.length === 0}
	<p class="card empty">This backup has no snapshot to restore.</p>
{:else}
	<form class="card" {onsubmit}>
		<div class="body grid">
			<label class="field">
				<span>Snapshot</span>
				<select class="select" bind:value={snapshot}>
					{#each listing.snapshots as each (each.id)}
						<option value={each.id}>
							{minute(each.time)}: {plural(each.files, 'file')}, {bytes(each.bytes, settings.units)}{each.complete ? '' : ', incomplete'}{each.own ? '' : `, from ${each.cluster}`}
						</option>
					{/each}
				</select>
			</label>
			<fieldset>
				<legend>What to restore</legend>
				<label class="choice"><input type="radio" name={id} value="path" bind:group={scope} />One folder or file</label>
				<label class="choice"><input type="radio" name={id} value="files" bind:group={scope} />All files</label>
				<label class="choice"><input type="radio" name={id} value="cluster" bind:group={scope} />Everything: files, people and settings</label>
			</fieldset>
			{#if scope === 'path'}
				<div class="path">
					<TextField label="Path" required placeholder="Family/Photos" bind:value={path} />
					<button type="button" class="button" onclick={() => (isBrowsing = true)}>Browse…</button>
				</div>
			{/if}
			{#if scope === 'cluster'}<Notice tone="info" text="In a new cluster, add all machines first." />
			{:else}<TextField label="Restore to" placeholder="The original place" hint="End a folder with a slash." bind:value={destination} />{/if}
			<div>
				<label class="choice"><input type="checkbox" bind:checked={replace} />Replace files that have changed since</label>
				<p class="hint">{replace ? 'History keeps what is replaced, unless it is off for that folder.' : 'Changed files are kept as they are now.'} Nothing is deleted.</p>
			</div>
			<p><button class="button primary">Preview the restore</button></p>
		</div>
	</form>
{/if}

{#if isBrowsing && snapshot}<SnapshotBrowser {source} {snapshot} bind:folder={browsedFolder} onchoose={choose} onclose={() => (isBrowsing = false)} />{/if}
{#if request}<SnapshotRestoreDialog {request} onclose={() => (request = null)} />{/if}

<style>
	.path {
		display: grid;
		grid-template-columns: minmax(0, 1fr) auto;
		align-items: end;
		gap: 8px;
	}
</style>
