<!-- Ways in: buttons that pick, and a page that takes what is dropped. -->
<script lang="ts">
	import { visible } from '$lib/format/names';
	import { settings } from '$lib/state/settings.svelte';
	import FileDrops from './FileDrops.svelte';
	import FilePicker from './FilePicker.svelte';
	import Icon from './Icon.svelte';

	const { prefix }: { prefix: string } = $props();

	let over = $state(false);
	let files: FilePicker | undefined = $state();
	let folders: FilePicker | undefined = $state();

	function shortcut(event: KeyboardEvent) {
		const typing = event.target instanceof HTMLElement && event.target.closest('input, textarea, select, dialog');
		if (typing || event.ctrlKey || event.metaKey || event.altKey) return;
		if (event.key === 'u') files?.open();
	}
</script>

<svelte:window onkeydown={shortcut} />
<FileDrops {prefix} bind:over />

<!-- Phones have no folders to pick. -->
<button class="button wide-only" onclick={() => folders?.open()}><Icon name="folder" />Upload folder</button>
<button class="button primary" aria-label="Upload files" onclick={() => files?.open()}><Icon name="upload" /><span>Upload <span class="wide-only">files</span></span></button>
{#if settings.durability !== 'quorum'}<a class="badge tone-plain wide-only" href="/settings"><Icon name="shield" size={14} />Durability: {settings.durability}</a>{/if}
<FilePicker bind:this={files} {prefix} />
<FilePicker bind:this={folders} {prefix} folder />

{#if over}
	<div class="target" aria-hidden="true">
		<div><Icon name="upload" size={40} /><strong>Drop to store in {prefix === '' ? 'Files' : visible(prefix)}</strong></div>
	</div>
{/if}

<style>
	.target {
		position: fixed;
		z-index: 50;
		inset: 0;
		display: grid;
		padding: 18px;
		background: var(--bg);
		opacity: 0.9;
		pointer-events: none;
	}
	.target > div {
		display: grid;
		place-content: center;
		justify-items: center;
		gap: 12px;
		border: 2px dashed var(--accent);
		border-radius: 18px;
		color: var(--accent);
		font-size: 1.2rem;
	}
</style>
