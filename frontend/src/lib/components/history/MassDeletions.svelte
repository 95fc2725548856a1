<!-- The mass deletions that can still be undone. One that was dismissed in this browser returns if it grows. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { massDeletion, minute, undoHref } from '$lib/format/history';
	import { visible } from '$lib/format/names';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { load, save } from '$lib/state/stored';
	import { toasts } from '$lib/state/toasts.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import Icon from '../Icon.svelte';

	const REFRESH_MS = 30_000;
	const KEY = 'dismissed-deletions';
	const MAX_DISMISSED = 200;

	const deletions = new Remote(async (signal) => {
		const listed = await api.history.massDeletions(signal);
		return Promise.all(listed.map(async (deletion) => ({ ...deletion, isRevocable: await mayRevoke(deletion.key) })));
	});
	let asking = $state.raw<{ question: 'revoke' | 'mute'; key: string; author: string } | null>(null);
	let dismissed = $state.raw(load('local', KEY, (value) => (Array.isArray(value) ? value.map(String) : null)) ?? []);
	const rows = $derived(
		(deletions.value ?? [])
			.flatMap(({ key, author, folders, isRevocable }) => folders.map((part) => ({ id: `${key} ${part.restore_to} ${part.files}`, key, author, part, isRevocable })))
			.filter(({ id }) => !dismissed.includes(id))
	);

	onMount(() => deletions.poll(REFRESH_MS));

	function dismiss(id: string): void {
		dismissed = [...dismissed, id].slice(-MAX_DISMISSED);
		save('local', KEY, dismissed);
	}

	/** The caller's own key is left out, because the undo needs it. */
	const mayRevoke = async (key: string): Promise<boolean> => key.startsWith('K') && key !== session.me?.id && (await api.access.exists(key).catch(() => false));

	async function revoke(key: string): Promise<void> {
		await api.access.revoke(key);
		toasts.show('The key is revoked.');
		await deletions.load();
	}

	async function mute(key: string): Promise<void> {
		await api.alerts.setMuted(key, true);
		toasts.show('The key is muted. You can unmute it under Manage, in Settings.');
		await deletions.load();
	}
</script>

{#each rows as row (`${row.id} ${row.part.folder}`)}
	{@const { id, key, author, part, isRevocable } = row}
	<div class="notice tone-warn" data-testid="mass-deletion">
		<Icon name="warn" />
		<div class="row wrap">
			<p class="break"><strong>{massDeletion(author, part)}</strong> You can undo this until {minute(part.undo_until)}.</p>
			{#if isRevocable}<button class="button small danger" onclick={() => (asking = { question: 'revoke', key, author })}>Revoke this key…</button>{/if}
			<a class="button small primary" href={undoHref(api.history.prefixOf(part.folder), part.restore_to, key)}>Preview the restore</a>
			{#if session.operates}<button class="button small" onclick={() => (asking = { question: 'mute', key, author })}>Mute this key…</button>{/if}
			<button class="button small" onclick={() => dismiss(id)}>Got it</button>
		</div>
	</div>
{/each}

{#if asking}
	{@const { question, key, author } = asking}
	{#if question === 'revoke'}
		<ActionDialog title="Revoke this key?" label="Revoke" danger action={() => revoke(key)} onclose={() => (asking = null)}>
			<p>{visible(author)} loses its access at once, and can delete no more files.</p>
		</ActionDialog>
	{:else}
		<ActionDialog title="Mute this key?" label="Mute" action={() => mute(key)} onclose={() => (asking = null)}>
			<p>{visible(author)} can then delete any number of files without a notice or an alert. That suits only a backup program.</p>
		</ActionDialog>
	{/if}
{/if}

<style>
	.row {
		flex: 1;
		min-width: 0;
	}
	p {
		flex: 1 1 280px;
	}
</style>
