<!-- What was deleted from this tab and can still come back. -->
<script lang="ts">
	import { ago, bytes, plural } from '$lib/format/format';
	import { isFolder, visible } from '$lib/format/names';
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { trash, type Gone } from '$lib/state/trash.svelte';
	import Dialog from './Dialog.svelte';

	const { onrestore, onclose }: { onrestore: (item: Gone) => Promise<void>; onclose: () => void } = $props();
	let busy = $state<number | null>(null);
</script>

<Dialog title="Recently deleted or replaced" {onclose}>
	<p class="muted">Files deleted or replaced in this tab. You can restore them for about an hour.</p>
	{#if trash.items.length === 0}
		<p>Nothing to restore.</p>
	{:else}
		<ul>
			{#each trash.items as item (item.at + item.name)}
				<li class="row">
					<div class="what">
						<p class="break">{visible(item.name)}</p>
						<p class="hint">{bytes(item.size, settings.units)}, {item.below ? `${plural(item.below.filter((file) => !isFolder(file.name)).length, 'file')}, ` : ''}{item.by ? 'replaced' : 'deleted'} {ago(item.at, live.now)}</p>
					</div>
					<button
						class="button small"
						disabled={busy !== null}
						onclick={async () => {
							busy = item.at;
							await onrestore(item);
							busy = null;
						}}>{busy === item.at ? 'Restoring…' : 'Restore'}</button
					>
				</li>
			{/each}
		</ul>
	{/if}
</Dialog>

<style>
	ul {
		display: grid;
		gap: 12px;
	}
	.what {
		flex: 1;
		min-width: 0;
	}
</style>
