<!-- Asks whether folders are to be deleted, with the files picked beside them, and says how much that is. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type FileEntry } from '$lib/api';
	import { bytes, count, plural } from '$lib/format/format';
	import { isKept, period } from '$lib/format/history';
	import { shortName } from '$lib/format/names';
	import { Below, MOST_LISTED } from '$lib/state/below.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';

	interface Props {
		folders: string[];
		files: FileEntry[];
		onclear: (below: Below) => void;
		onclose: () => void;
	}
	const { folders, files, onclear, onclose }: Props = $props();
	// The page makes a new dialog for each question.
	// svelte-ignore state_referenced_locally
	const below = new Below(folders);
	const total = $derived(below.count + files.length);
	const size = $derived(below.bytes + files.reduce((sum, f) => sum + f.size, 0));
	const title = $derived(folders.length === 1 && files.length === 0 ? `the folder ${shortName(folders[0] ?? '')}` : plural(folders.length + files.length, 'entry', 'entries'));

	/** Asked only for a single folder, since several may differ. */
	const policy = new Remote(async (signal) => (folders.length === 1 ? api.history.policy(folders[0] ?? '', undefined, signal) : null));

	onMount(() => (session.seesHistory ? policy.start() : undefined));
	onMount(() => {
		void below.read();
		return () => below.stop();
	});
</script>

<Dialog title="Delete {title}?" subject={folders.length === 1 && files.length === 0 ? shortName(folders[0] ?? '') : ''} {onclose}>
	<p role="status" class="number">
		{#if below.state === 'failed'}The contents cannot be listed now.
		{:else if below.state === 'more'}There are more than {count(MOST_LISTED)} files inside.
		{:else if below.state === 'reading'}Counting files: {plural(total, 'file')} so far…
		{:else}{folders.length + files.length === 1 ? 'It holds' : 'There are'} {plural(total, 'file')} with {bytes(size, settings.units)}.{/if}
		{#if below.state === 'whole' && below.systemFileCount > 0 && !settings.showsSystemFiles}That includes {plural(below.systemFileCount, 'hidden system file')}.{/if}
	</p>
	<p class="muted">
		{#if policy.value && isKept(policy.value)}You can restore them from the trash for {period(policy.value.keep_secs)}.
		{:else}
			{policy.value ? 'History is off, so they will not be in the trash.' : 'They go to the trash only where history is on.'}
			{below.state === 'more' || below.state === 'failed' ? 'There will be no “Undo” button.' : 'You can choose “Undo” right afterwards.'}
		{/if}
		Share links to them stop working for good.
	</p>
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button
			class="button danger"
			disabled={below.state === 'reading'}
			onclick={() => {
				onclear(below);
				onclose();
			}}><Icon name="trash" />Delete {below.state === 'whole' ? plural(total, 'file') : 'all'}</button
		>
	{/snippet}
</Dialog>
