<!-- Sets how many bytes a folder may hold. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { ApiError } from '$lib/api';
	import { bytes, unitsOf } from '$lib/format/format';
	import { shortName } from '$lib/format/names';
	import { explain } from '$lib/state/explain';
	import { quotas } from '$lib/state/quotas.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Dialog from './Dialog.svelte';

	const { folder, onclose }: { folder: string; onclose: () => void } = $props();
	const id = $props.id();

	const units = unitsOf(settings.units).slice(2, 5);
	const present = $derived(quotas.items.find((quota) => quota.folder === folder));
	let amount = $state<number | null>(null);
	let unit = $state(units[1]!.bytes);
	let busy = $state(false);
	let error = $state<string | null>(null);
	const limit = $derived(amount ? Math.round(amount * unit) : null);
	/** The limit that the node has refused, because the folder's history is larger. */
	let refused = $state<number>();
	const evicts = $derived(refused === limit);

	onMount(async () => {
		await quotas.load();
		// What was typed meanwhile stays.
		if (!present || amount !== null) return;
		unit = (units.findLast((unit) => unit.bytes <= present.bytes) ?? units[0]!).bytes;
		amount = present.bytes / unit;
	});

	async function save(most: number | null) {
		busy = true;
		error = null;
		try {
			await quotas.set(folder, most, evicts || undefined);
			onclose();
		} catch (e) {
			if (e instanceof ApiError && e.kind === 'evicts-history' && most !== null) refused = most;
			else error = explain(e);
		}
		busy = false;
	}

	function submit(event: SubmitEvent) {
		event.preventDefault();
		if (limit !== null) void save(limit);
	}
</script>

<Dialog title="Quota of {shortName(folder)}" subject={shortName(folder)} {onclose}>
	<form id="{id}-form" onsubmit={submit} class="grid">
		<div class="row">
			<label class="field">
				<span>Maximum total size</span>
				<input data-first class="input" type="number" min="0.001" step="any" required bind:value={amount} autocomplete="off" />
			</label>
			<select class="select" bind:value={unit} aria-label="Unit">
				{#each units as { name, bytes } (name)}<option value={bytes}>{name}</option>{/each}
			</select>
		</div>
		<p class="hint">{present ? `It uses ${bytes(present.used, settings.units)} now. ` : ''}Uploads beyond the quota are refused. Existing files are kept.</p>
		{#if evicts}
			<p class="error" role="alert">The trash and earlier versions of this folder are larger than that. The oldest of them will be deleted for good, and saves may be refused until then.</p>
		{/if}
		{#if error}<p class="error" role="alert">{error}</p>{/if}
	</form>
	{#snippet actions()}
		{#if present}<button class="button" disabled={busy} onclick={() => void save(null)}>No limit</button>{/if}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={busy || !amount}>{busy ? 'Working…' : evicts ? 'Set it anyway' : 'Set the limit'}</button>
	{/snippet}
</Dialog>

<style>
	.row {
		align-items: end;
	}
	.field {
		flex: 1;
	}
	.select {
		flex: none;
		width: auto;
	}
</style>
