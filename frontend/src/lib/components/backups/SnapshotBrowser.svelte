<!-- Chooses a file or a folder in a snapshot of a backup. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type BackupFolder, type BackupSource } from '$lib/api';
	import { bytes, day } from '$lib/format/format';
	import { crumbs, isFolder, shortName, visible } from '$lib/format/names';
	import { isSystemFile } from '$lib/format/system-files';
	import { Remote } from '$lib/state/remote.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Dialog from '../Dialog.svelte';
	import FileIcon from '../FileIcon.svelte';
	import FileName from '../FileName.svelte';
	import Loaded from '../Loaded.svelte';
	import Notice from '../Notice.svelte';
	import SystemFilesSwitch from '../SystemFilesSwitch.svelte';

	interface Props {
		source: BackupSource;
		snapshot: string;
		/** The open folder; empty at the top. */
		folder: string;
		onchoose: (name: string) => void;
		onclose: () => void;
	}
	let { source, snapshot, folder = $bindable(), onchoose, onclose }: Props = $props();

	const listing = new Remote((signal) => readPage(signal));
	let parents: HTMLElement | undefined = $state();
	let list: HTMLElement | undefined = $state();

	/** Reads the first page, or appends the next one to `earlier`. */
	async function readPage(signal: AbortSignal, earlier?: BackupFolder): Promise<BackupFolder> {
		const page = await api.backups.folder({ from: source, snapshot, folder: folder || null, after: earlier?.next }, signal);
		return { ...page, entries: [...(earlier?.entries ?? []), ...page.entries] };
	}

	function open(prefix: string): void {
		folder = prefix;
		listing.value = null;
		listing.error = null;
		// The button that had the focus is about to disappear.
		parents?.focus();
		void listing.load();
	}

	function showMore(earlier: BackupFolder): void {
		// From there, Tab leads to the first new entry.
		list?.querySelector<HTMLElement>('li:last-child button')?.focus();
		void listing.load((signal) => readPage(signal, earlier));
	}

	onMount(() => listing.start());
</script>

<Dialog title="Choose what to restore" {onclose}>
	<nav aria-label="Parent folders" tabindex="-1" bind:this={parents}>
		<ol class="row wrap break">
			{#each [{ label: 'Snapshot', prefix: '' }, ...crumbs(folder)] as { label, prefix } (prefix)}
				<li><button class="link" translate={prefix ? 'no' : undefined} aria-current={prefix === folder ? 'location' : undefined} onclick={() => open(prefix)}>{visible(label)}</button></li>
			{/each}
		</ol>
	</nav>
	<div class="entries">
		<Loaded remote={listing}>
			{#snippet children(page)}
				{#if page.unreadable}
					<Notice tone="warn" text="This list may be incomplete. {visible(page.unreadable.name)}: {page.unreadable.problem}" />
				{:else if page.entries.length === 0}
					<p class="empty">This snapshot has nothing here.</p>
				{/if}
				<ul bind:this={list}>
					{#each page.entries.filter(({ name }) => settings.shows(name, folder)) as { name, size, modified } (name)}
						{@const label = shortName(name)}
						<li class="row">
							<button class="button bare" title={label} aria-label="{isFolder(name) ? 'Open' : 'Choose'} {label}" onclick={() => (isFolder(name) ? open(name) : onchoose(name))}>
								<FileIcon {name} /><FileName {label} />
							</button>
							{#if !isFolder(name)}<span class="hint number">{bytes(size, settings.units)}{modified ? `, ${day(Date.parse(modified))}` : ''}</span>{/if}
						</li>
					{/each}
				</ul>
				{#if page.next}<button class="button" disabled={listing.loading} onclick={() => showMore(page)}>Show more</button>{/if}
				<SystemFilesSwitch count={page.entries.filter(({ name }) => isSystemFile(name, folder)).length} />
			{/snippet}
		</Loaded>
	</div>
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" disabled={folder === ''} onclick={() => onchoose(folder)}>Choose this folder</button>
	{/snippet}
</Dialog>

<style>
	ol {
		gap: 0 6px;
	}
	ol li + li::before {
		content: '/';
		margin-right: 6px;
		color: var(--muted);
	}
	.entries {
		height: min(340px, 50dvh);
		overflow-y: auto;
	}
	ul .button {
		flex: 1;
		min-width: 0;
		justify-content: flex-start;
		outline-offset: -2px;
	}
	.number {
		flex: none;
		margin-right: 8px;
	}
</style>
