<!-- Ways in: buttons that pick, and a page that takes what is dropped. -->
<script lang="ts">
	import { DURABILITIES } from '$lib/format/durability';
	import { visible } from '$lib/format/names';
	import { dropRefusal, folderUnder } from '$lib/state/drag';
	import { isKeyTaken } from '$lib/state/rows';
	import { settings } from '$lib/state/settings.svelte';
	import FileDrops from './FileDrops.svelte';
	import FilePicker from './FilePicker.svelte';
	import Icon from './Icon.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';

	/** `newItems` start the menu New. */
	const { prefix, newItems }: { prefix: string; newItems: MenuItem[] } = $props();

	let over = $state(false);
	let target = $derived(prefix);
	let files: FilePicker | undefined = $state();
	let folders: FilePicker | undefined = $state();

	/** Phones have no folders to pick. */
	const items = (): MenuItem[] => [...newItems, { label: 'Upload folder', icon: 'upload', may: matchMedia('(min-width: 761px)').matches, run: () => folders?.open() }];

	function shortcut(event: KeyboardEvent) {
		if (isKeyTaken(event) || event.ctrlKey || event.metaKey || event.altKey) return;
		if (event.key === 'u') files?.open();
	}
</script>

<svelte:window onkeydown={shortcut} ondragover={(event) => (target = folderUnder(event) ?? prefix)} />
<FileDrops {prefix} bind:over />

<span class:wide-only={!newItems.some(({ may }) => may)}><Menu label="New" icon="plus" small={false} {items} /></span>
<button class="button primary" aria-label="Upload files" onclick={() => files?.open()}><Icon name="upload" /><span>Upload <span class="wide-only">files</span></span></button>
{#if settings.durability !== 'quorum'}<a class="badge tone-plain wide-only" href="/settings"><Icon name="shield" size={14} />Uploads: {DURABILITIES[settings.durability].label}</a>{/if}
<FilePicker bind:this={files} {prefix} />
<FilePicker bind:this={folders} {prefix} folder />

{#if over}
	<div class="target" aria-hidden="true">
		<p class="row"><Icon name="upload" /><strong class="break">{dropRefusal(target) ?? `Drop to store in ${visible(target) || 'Files'}`}</strong></p>
	</div>
{/if}

<style>
	/* Only a frame, because the folders below it are targets too. */
	.target {
		position: fixed;
		z-index: 65;
		inset: 6px;
		display: flex;
		align-items: flex-end;
		justify-content: center;
		padding: 24px;
		border: 2px dashed var(--accent);
		border-radius: 14px;
		pointer-events: none;
	}
	p {
		padding: 12px 20px;
		border-radius: 24px;
		background: var(--accent);
		color: var(--on-accent);
		box-shadow: var(--shadow-high);
	}
</style>
