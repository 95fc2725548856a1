<!-- A folder as the holder of a link sees it. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { isFolder, shortName, visible } from '$lib/format/names';
	import { download, downloadArchive } from '$lib/state/download';
	import { Folder, type Row } from '$lib/state/folder.svelte';
	import { whenReceived } from '$lib/state/receiving';
	import { Selection } from '$lib/state/selection.svelte';
	import FolderContents from './FolderContents.svelte';
	import FolderTools from './FolderTools.svelte';
	import Icon from './Icon.svelte';
	import type { MenuItem } from './Menu.svelte';

	interface Props {
		/** The page makes a new component for each folder. */
		prefix: string;
		/** The page of a file or folder in it. */
		href: (name: string) => string;
	}
	const { prefix, href }: Props = $props();
	// svelte-ignore state_referenced_locally
	const folder = new Folder(prefix);
	const selection = new Selection(folder);
	const title = $derived(shortName(prefix) || 'Files');

	const save = (name: string) => void (isFolder(name) ? downloadArchive(name) : download(name));
	const rowItems = ({ name }: Row): MenuItem[] => [
		{ label: 'Open', icon: 'eye', href: href(name) },
		{ label: 'Download', icon: 'download', run: () => save(name) }
	];

	onMount(() => {
		void folder.load();
		// The files of a page arrive together, and need only one listing.
		let reload: ReturnType<typeof setTimeout> | undefined;
		const stop = whenReceived(() => {
			clearTimeout(reload);
			reload = setTimeout(() => void folder.load());
		});
		return () => {
			clearTimeout(reload);
			stop();
			folder.stop();
		};
	});
</script>

<svelte:head><title>{title}</title></svelte:head>

<header class="top">
	<h1 class="break" translate="no">{title}</h1>
	{#if !folder.isEmpty}<button class="button primary" onclick={() => void downloadArchive(prefix)}><Icon name="download" />Download all</button>{/if}
</header>

<section class="card" aria-label="Contents">
	<FolderTools {selection} />
	<FolderContents {selection} {href} {rowItems}>
		{#snippet control({ name, label })}
			<button class="button bare square small" aria-label="Download {visible(label)}" title="Download" onclick={() => save(name)}>
				<Icon name="download" />
			</button>
		{/snippet}
		{#snippet empty()}<Icon name="folder" size={34} /><strong>This folder is empty</strong>{/snippet}
	</FolderContents>
</section>
