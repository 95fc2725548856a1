<!-- The snapshots that contain a folder or a part of it. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type SnapshotInfo } from '$lib/api';
	import { folderTitle, minute, pastHref } from '$lib/format/history';
	import { visible } from '$lib/format/names';
	import { explain } from '$lib/state/explain';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import Icon from '../Icon.svelte';
	import DestroyDialog from './DestroyDialog.svelte';
	import Loaded from '../Loaded.svelte';

	const { prefix }: { prefix: string } = $props();

	const remote = new Remote(async (signal) => (await api.history.snapshots(prefix, signal)).reverse());
	let name = $state('');
	let busy = $state(false);
	let error = $state<string | null>(null);
	let deleting = $state.raw<SnapshotInfo | null>(null);

	onMount(() => remote.start());

	async function take(event: SubmitEvent) {
		event.preventDefault();
		[busy, error] = [true, null];
		try {
			await api.history.takeSnapshot(prefix, name.trim() || undefined);
			name = '';
			await remote.load();
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}
</script>

<section class="card" aria-label="Snapshots">
	<header><h2>Snapshots</h2></header>
	<form class="body grid" onsubmit={take}>
		<p class="muted">A snapshot keeps the folder exactly as it is, until the snapshot is deleted. It takes space only for files that change later.</p>
		{#if session.may('write', prefix)}
			<div class="row wrap">
				<input class="input" aria-label="Name of the new snapshot" placeholder="Name (optional)" autocomplete="off" bind:value={name} />
				<button class="button" disabled={busy}><Icon name="plus" />Take a snapshot</button>
			</div>
		{/if}
		{#if error}<p class="error break" role="alert">{error}</p>{/if}
	</form>
	<Loaded {remote}>
		{#snippet children(snapshots)}
			<ul>
				{#each snapshots as snapshot (snapshot.folder + snapshot.name)}
					{@const on = api.history.prefixOf(snapshot.folder)}
					<li class="row">
						<p class="break">
							{#if snapshot.isComplete}<a href={pastHref(on.startsWith(prefix) ? on : prefix, snapshot.folder + snapshot.name)}>{visible(snapshot.name)}</a>
							{:else}<span>{visible(snapshot.name)} <span class="badge tone-warn">incomplete</span></span>{/if}
							<span class="hint number">{minute(snapshot.created_at)}{on === prefix ? '' : `, of ${folderTitle(on)}`}</span>
							{#if !snapshot.isComplete}<span class="hint">It is still being taken, or was interrupted. Take it again or delete it, or it expires after an hour.</span>{/if}
						</p>
						{#if session.may('write', on) && session.mayPurge(on)}
							<button class="button small bare square" aria-label="Delete the snapshot {visible(snapshot.name)}" title="Delete" onclick={() => (deleting = snapshot)}><Icon name="trash" size={16} /></button>
						{/if}
					</li>
				{/each}
			</ul>
		{/snippet}
	</Loaded>
</section>

{#if deleting}
	{@const snapshot = deleting}
	<DestroyDialog title="Delete the snapshot {visible(snapshot.name)}?" subject={visible(snapshot.name)} destroy={() => api.history.deleteSnapshot(snapshot)} onchange={() => void remote.load()} onclose={() => (deleting = null)}>
		Earlier versions that only this snapshot holds will be lost. Current files are not affected.
	</DestroyDialog>
{/if}

<style>
	.input {
		flex: 0 1 280px;
	}
	li {
		padding: 8px 10px 8px 16px;
		border-top: 1px solid var(--line);
	}
	li p {
		display: grid;
		flex: 1;
		justify-items: start;
	}
	li a {
		font-weight: 520;
		line-height: 24px;
	}
</style>
