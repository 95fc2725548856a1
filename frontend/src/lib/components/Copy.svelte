<!-- Copies a text to the clipboard and says so. -->
<script lang="ts">
	import { copyText } from '$lib/state/clipboard';
	import Icon from './Icon.svelte';

	const { text, label, shown }: { text: string; label: string; shown?: string } = $props();
	let copied = $state(false);

	async function copy() {
		copied = await copyText(text);
		setTimeout(() => (copied = false), 1_600);
	}
</script>

<button type="button" class="button bare small" class:square={!shown} onclick={copy} aria-label={shown ? undefined : label} title={label}>
	<Icon name={copied ? 'check' : 'copy'} size={15} />{#if shown}{copied ? 'Copied' : shown}{/if}
	{#if copied && !shown}<span class="hidden" role="status">Copied</span>{/if}
</button>
