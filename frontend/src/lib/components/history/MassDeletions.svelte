<!-- The mass deletions that can still be undone. One that was dismissed in this browser returns if it grows. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { massDeletion, minute, restoreHref } from '$lib/format/history';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { load, save } from '$lib/state/stored';
	import { toasts } from '$lib/state/toasts.svelte';
	import Icon from '../Icon.svelte';

	const REFRESH_MS = 30_000;
	const KEY = 'dismissed-deletions';
	const MAX_DISMISSED = 200;

	const deletions = new Remote(api.history.massDeletions);
	let dismissed = $state.raw(load('local', KEY, (value) => (Array.isArray(value) ? value.map(String) : null)) ?? []);
	const rows = $derived(
		(deletions.value ?? [])
			.flatMap(({ key, author, folders }) => folders.map((part) => ({ id: `${key} ${part.restore_to} ${part.files}`, key, author, part })))
			.filter(({ id }) => !dismissed.includes(id))
	);

	onMount(() => deletions.poll(REFRESH_MS));

	function dismiss(id: string): void {
		dismissed = [...dismissed, id].slice(-MAX_DISMISSED);
		save('local', KEY, dismissed);
	}

	async function mute(key: string): Promise<void> {
		try {
			await api.alerts.setMuted(key, true);
			toasts.show('The key is muted. You can unmute it under Manage, in Settings.');
		} catch (error) {
			toasts.fail('The key was not muted', error);
		}
		await deletions.load();
	}
</script>

{#each rows as row (`${row.id} ${row.part.folder}`)}
	{@const { id, key, author, part } = row}
	<div class="notice tone-warn" data-testid="mass-deletion">
		<Icon name="warn" />
		<div class="row wrap">
			<p class="break"><strong>{massDeletion(author, part)}</strong> You can undo this until {minute(part.undo_until)}.</p>
			<a class="button small primary" href={restoreHref(api.history.prefixOf(part.folder), part.restore_to)}>Preview the restore</a>
			{#if session.operates}<button class="button small" onclick={() => void mute(key)}>Mute this key</button>{/if}
			<button class="button small" onclick={() => dismiss(id)}>Got it</button>
		</div>
	</div>
{/each}

<style>
	.row {
		flex: 1;
		min-width: 0;
	}
	p {
		flex: 1 1 280px;
	}
</style>
