<!--
	A download on the iOS home screen, where a download link does nothing or covers the app with no way back.

	The file goes to the share sheet, which needs https, the whole file in memory, and a fresh tap. Otherwise Safari downloads it.
-->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { bytes } from '$lib/format/format';
	import { typeOf } from '$lib/format/kind';
	import { visible } from '$lib/format/names';
	import { Remote } from '$lib/state/remote.svelte';
	import type { PendingSave } from '$lib/state/saving.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Copy from './Copy.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import Loaded from './Loaded.svelte';

	const { filename, source, onclose }: PendingSave & { onclose: () => void } = $props();

	const MAX_BYTES_IN_MEMORY = 200 << 20;

	let received = $state(0);
	const url = $derived(typeof source === 'string' ? new URL(source, location.href).href : null);

	/** The file, or nothing if the share sheet cannot take it. */
	const shareable = new Remote<File[]>(async (signal) => {
		if (!navigator.canShare) return [];
		const content = typeof source === 'string' ? await api.readAddress(source, MAX_BYTES_IN_MEMORY, (count) => (received = count), signal) : source;
		const files = content ? [new File([content], filename, { type: typeOf(filename) })] : [];
		return navigator.canShare({ files }) ? files : [];
	});
	onMount(() => shareable.start());

	async function share(files: File[]): Promise<void> {
		try {
			await navigator.share({ files });
			onclose();
		} catch (error) {
			const isCancelled = error instanceof DOMException && error.name === 'AbortError';
			if (!isCancelled) shareable.value = [];
		}
	}
</script>

<Dialog title="Download {visible(filename)}" subject={visible(filename)} {onclose}>
	{#if shareable.loading}
		<p class="number">Loading… {bytes(received, settings.units)}</p>
	{:else}
		<Loaded remote={shareable}>
			{#snippet children(files)}
				{#if files.length > 0}
					<p>The file is ready. Save it to Files or Photos, or open it in another app.</p>
					<button class="button primary" onclick={() => void share(files)}><Icon name="download" />Save…</button>
				{:else if url}
					<p>This download needs Safari. If Safari does not open, copy the link and paste it there. It works for a few minutes.</p>
					<a class="button primary" href="x-safari-{url}">Open in Safari</a>
					<Copy text={url} label="Copy the link" shown="Copy the link" />
				{:else}
					<p class="error" role="alert">This device refused to save the file.</p>
				{/if}
			{/snippet}
		</Loaded>
	{/if}
</Dialog>
