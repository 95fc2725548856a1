<!-- Sets for how long a folder's deleted and replaced files are kept. -->
<script lang="ts">
	import { untrack } from 'svelte';
	import { api, type FolderHistory, type NewPolicy } from '$lib/api';
	import { DAY_SECS, folderTitle, isKept } from '$lib/format/history';
	import { explain } from '$lib/state/explain';
	import Details from '../Details.svelte';
	import Dialog from '../Dialog.svelte';
	import GuideLink from '../GuideLink.svelte';

	interface Props {
		prefix: string;
		/** The policy that applies now. */
		policy: FolderHistory;
		onchange: () => void;
		onclose: () => void;
	}
	const { prefix, policy, onchange, onclose }: Props = $props();
	const id = $props.id();

	const MAX_DAYS = 36_525;
	const DEFAULT = { keep_secs: 7 * DAY_SECS, min_secs: 2 * DAY_SECS };
	const initial = untrack(() => (isKept(policy) ? policy : DEFAULT));

	let days = $state<number | null>(initial.keep_secs / DAY_SECS);
	let minimumDays = $state<number | null>(initial.min_secs / DAY_SECS);
	let busy = $state(false);
	let error = $state<string | null>(null);
	const keep = $derived(Math.round((days ?? 0) * DAY_SECS));

	async function save(next: NewPolicy | null) {
		[busy, error] = [true, null];
		try {
			await api.history.setPolicy(prefix, next);
			onchange();
			onclose();
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}

	function submit(event: SubmitEvent) {
		event.preventDefault();
		void save({ keep_secs: keep, min_secs: Math.min(keep, Math.round((minimumDays ?? 0) * DAY_SECS)) });
	}
</script>

<Dialog title="Keep history for {folderTitle(prefix)}" subject={prefix && folderTitle(prefix)} {onclose}>
	<form id="{id}-form" class="grid" onsubmit={submit}>
		<label class="field">
			<span>Days to keep deleted and replaced files</span>
			<input data-first class="input" type="number" min="0" max={MAX_DAYS} step="any" required bind:value={days} />
			<span class="hint">0 turns history off.</span>
		</label>
		{#if keep > 0}
			<Details label="When the disks are full">
				<label class="field">
					<span>Days to keep them even if the disks are full</span>
					<input class="input" type="number" min="0" max={MAX_DAYS} step="any" required bind:value={minimumDays} />
					<span class="hint">Older history makes room for new files. After that, uploads are refused.</span>
				</label>
			</Details>
		{/if}
		{#if days !== null && keep < policy.keep_secs}<p class="notice tone-warn" role="status">This is shorter than now. Older versions will be deleted for ever, unless a snapshot holds them.</p>{/if}
		{#if error}<p class="error" role="alert">{error}</p>{/if}
	</form>
	{#snippet help()}<GuideLink page="HISTORY" section="choose-how-long-history-is-kept" text="Help" />{/snippet}
	{#snippet actions()}
		{#if policy.set_on === prefix}<button class="button" disabled={busy} onclick={() => void save(null)}>Follow the parent folder</button>{/if}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={busy}>{busy ? 'Saving…' : 'Save'}</button>
	{/snippet}
</Dialog>
