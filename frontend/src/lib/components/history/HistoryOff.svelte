<!-- Says that a folder keeps no history, and lets an admin turn it on. -->
<script lang="ts">
	import { api, type FolderHistory } from '$lib/api';
	import { session } from '$lib/state/session.svelte';
	import Icon from '../Icon.svelte';
	import PolicyDialog from './PolicyDialog.svelte';

	const { policy, onchange }: { policy: FolderHistory; onchange: () => void } = $props();

	/** History is turned on for the whole store, unless it was turned off for a folder on purpose or the user manages only a folder. */
	const prefix = $derived(!policy.set_on && session.operates ? '' : api.history.prefixOf(policy.folder));
	const isAdmin = $derived(session.may('admin', prefix));
	let editing = $state(false);
</script>

<div class="notice tone-warn">
	<Icon name="warn" />
	<div class="row wrap spread">
		<p>
			<strong>History is off{policy.reaches_back_to && policy.folder !== '/' ? ' for this folder' : ''}.</strong>
			Deleted and replaced files are not kept. For about an hour, a single file can still be restored from its own page.
			{#if !isAdmin}An administrator can turn history on.{/if}
		</p>
		{#if isAdmin}<button class="button" onclick={() => (editing = true)}>Turn on history…</button>{/if}
	</div>
</div>

{#if editing}<PolicyDialog {prefix} {policy} {onchange} onclose={() => (editing = false)} />{/if}

<style>
	.row {
		flex: 1;
	}
	p {
		flex: 1 1 320px;
	}
</style>
