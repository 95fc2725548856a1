<!-- The rows of the trash or of a folder's past, with a filter. A file opens its preview. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import { plural } from '$lib/format/format';
	import { fileHref, folded, folder, shortName, visible } from '$lib/format/names';
	import { isSystemFile } from '$lib/format/system-files';
	import { download } from '$lib/state/download';
	import type { Entries, Entry } from '$lib/state/history';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import FileIcon from '../FileIcon.svelte';
	import FileName from '../FileName.svelte';
	import Icon from '../Icon.svelte';
	import Menu, { type MenuItem } from '../Menu.svelte';
	import RowGestures from '../RowGestures.svelte';
	import Sentence from '../Sentence.svelte';
	import SystemFilesSwitch from '../SystemFilesSwitch.svelte';
	import Thumbnail from '../Thumbnail.svelte';
	import VirtualList from '../VirtualList.svelte';
	import VersionDialog from './VersionDialog.svelte';

	interface Props {
		prefix: string;
		list: Entries;
		/** The rows to show while the filter is empty, if not all entries. */
		summary?: Entry[];
		label: string;
		/** The same page for a subfolder. */
		href: (prefix: string) => string;
		/** The second line of a row. */
		describe: (entry: Entry) => string;
		onrestore: (entry: Entry) => void;
		/** Offers to delete an entry for ever. */
		onpurge?: (entry: Entry) => void;
		/** Loads the next page. */
		onmore: () => void;
		empty: Snippet;
	}
	const { prefix, list, summary, label, href, describe, onrestore, onpurge, onmore, empty }: Props = $props();

	let filter = $state('');
	let showing = $state.raw<Entry | null>(null);
	const matches = $derived.by(() => {
		const words = folded(filter).split(/[\s/]+/).filter((word) => word !== '');
		if (words.length === 0) return summary ?? list.entries;
		return list.entries.filter(({ name }) => words.every((word) => folded(name.slice(prefix.length)).includes(word)));
	});
	const rows = $derived(matches.filter(({ name }) => settings.shows(name, prefix)));
	const mayRestore = ({ name, ended }: Entry): boolean => session.may('write', name) || (!!ended && session.isFormerName(name));

	function menu(entry: Entry): MenuItem[] {
		const { name, file } = entry;
		const parent = folder(name);
		return [
			{ label: 'Open', icon: 'folder', may: !file, href: href(name) },
			{ label: 'Restore', icon: 'restore', may: mayRestore(entry), run: () => onrestore(entry) },
			{ label: 'Preview', icon: 'eye', may: !!file, run: () => (showing = entry) },
			{ label: 'Download', icon: 'download', may: !!file, run: () => void download(name, file?.version) },
			{ label: 'All versions', icon: 'history', may: !!file, href: fileHref(name) },
			{ label: 'Only this folder', icon: 'folder', may: !!file && parent !== prefix, href: href(parent) },
			{ label: 'Delete for ever…', icon: 'trash', danger: true, may: !!onpurge && session.mayPurge(name), run: () => onpurge?.(entry) }
		];
	}
</script>

{#if list.entries.length === 0 && list.next === null}
	<div class="empty" data-testid="empty">{@render empty()}</div>
{:else}
	<div class="row tools">
		<input class="input" type="search" aria-label="Filter by name" placeholder="Filter by name" autocomplete="off" bind:value={filter} />
		<p class="hint number" role="status">{plural(rows.length, 'item')}{list.next === null ? '' : ' so far'}</p>
	</div>
	<VirtualList items={rows} height={64} key={(entry) => entry.name} role="list" {label}>
		{#snippet row(entry)}
			{@const { name, file } = entry}
			{@const parent = visible(folder(name).slice(prefix.length, -1))}
			{@const details = [describe(entry), parent && `in ${parent}`].filter((part) => part !== '').join(', ')}
			<div role="listitem" class="row line" data-row={name}>
				<span class="icon">
					<FileIcon {name} contentType={file?.content_type} />
					{#if file}<Thumbnail {file} />{/if}
				</span>
				<span class="two">
					{#if file}<button data-opens class="link cut name" title={visible(name)} onclick={() => (showing = entry)} aria-label={shortName(name)}><FileName label={shortName(name)} /></button>
					{:else}<a data-opens class="cut name" title={visible(name)} href={href(name)} aria-label={shortName(name)}><FileName label={shortName(name)} /></a>{/if}
					{#if details}<span class="hint details number" title={details}><Sentence text={details} names={[parent]} /></span>{/if}
				</span>
				{#if mayRestore(entry)}
					<button class="button small compact" aria-label="Restore {shortName(name)}" onclick={() => onrestore(entry)}><Icon name="restore" size={16} /><span>Restore</span></button>
				{/if}
				<Menu label="Actions for {shortName(name)}" items={() => menu(entry)} />
			</div>
		{/snippet}
	</VirtualList>
	<SystemFilesSwitch count={matches.filter(({ name }) => isSystemFile(name, prefix)).length} />
	<RowGestures items={(name) => rows.filter((entry) => entry.name === name).flatMap(menu)} />
	{#if list.next !== null}<div class="body"><button class="button" onclick={onmore}>Show more</button></div>{/if}
{/if}

{#if showing?.file}
	{@const entry = showing}
	<VersionDialog file={showing.file} onrestore={mayRestore(entry) ? () => onrestore(entry) : undefined} onclose={() => (showing = null)} />
{/if}

<style>
	.tools {
		gap: 16px;
		padding: 10px 16px;
		border-bottom: 1px solid var(--line);
	}
	.tools .input {
		max-width: 280px;
	}
	.tools p {
		white-space: nowrap;
	}
	.line {
		height: 64px;
		padding: 0 10px 0 12px;
		border-bottom: 1px solid var(--line);
	}
	.line:hover {
		background: var(--hover);
	}
	.icon {
		position: relative;
		display: grid;
		flex: none;
		place-items: center;
		width: 40px;
		height: 40px;
		border-radius: var(--radius-small);
		overflow: hidden;
	}
	.two {
		display: grid;
		flex: 1;
		min-width: 0;
		line-height: 1.3;
	}
	.name {
		color: var(--text);
		font-weight: 520;
		line-height: 24px;
		text-align: left;
		outline-offset: 0;
	}
	.details {
		display: -webkit-box;
		-webkit-box-orient: vertical;
		-webkit-line-clamp: 2;
		line-clamp: 2;
		line-height: 17px;
		overflow: hidden;
	}
	@media (max-width: 760px) {
		.line {
			gap: 8px;
			padding: 0 4px 0 8px;
		}
	}
</style>
