<!-- Asks what is to be done where files or folders of the same name are there already. -->
<script lang="ts">
	import { count, plural } from '$lib/format/format';
	import { isFolder, visible } from '$lib/format/names';
	import Dialog from './Dialog.svelte';

	interface Props {
		/** Names that are taken. A name may occur more than once. */
		names: string[];
		/** What it is called to leave them as they are. */
		keep?: string;
		/** More collisions may follow, so the dialog offers to replace those too. */
		hasMore?: boolean;
		onreplace: (includesLater: boolean) => void;
		/** Stores the new files under numbered names. */
		onboth: () => void;
		onclose: () => void;
	}
	const { names, keep = 'Cancel', hasMore = false, onreplace, onboth, onclose }: Props = $props();
	let includesLater = $state(false);
	const folders = $derived(names.filter(isFolder).length);
	const what = $derived(folders === names.length ? 'folder' : folders > 0 ? 'name' : 'file');
</script>

<Dialog title={names.length === 1 ? `This ${what} exists already` : `${plural(names.length, what)} exist already`} {onclose}>
	<ul>
		{#each names.slice(0, 8) as name, index (index)}<li class="break" translate="no">{visible(name)}</li>{/each}
		{#if names.length > 8}<li class="muted">and {count(names.length - 8)} more</li>{/if}
	</ul>
	{#if folders > 0}<p class="muted">A merge skips the files whose name already exists in the target.</p>{/if}
	{#if folders < names.length}<p class="muted">A replaced file stays under Versions, for as long as history is kept.</p>{/if}
	{#if hasMore}<label class="choice"><input type="checkbox" bind:checked={includesLater} />Also replace existing files found later in this upload</label>{/if}
	{#snippet actions()}
		<button class="button" onclick={onclose}>{keep}</button>
		<button class="button" onclick={onboth}>Keep both</button>
		<button class="button primary" onclick={() => onreplace(hasMore && includesLater)}>{folders === names.length ? 'Merge' : 'Replace'}</button>
	{/snippet}
</Dialog>

<style>
	ul {
		display: grid;
		gap: 4px;
		max-height: 200px;
		overflow: auto;
	}
</style>
