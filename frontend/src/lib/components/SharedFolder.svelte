<!-- A folder as a friend sees it: a list to walk through. Only the rows in sight exist. -->
<script lang="ts">
	import { bytes, day, plural } from '$lib/format/format';
	import { kindOf } from '$lib/format/kind';
	import { shortName, visible } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import type { Folder } from '$lib/state/folder.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Icon from './Icon.svelte';
	import VirtualList from './VirtualList.svelte';

	interface Props {
		folder: Folder;
		/** Where one of the names in it is shown. */
		href: (name: string) => string;
	}
	const { folder, href }: Props = $props();
	const title = $derived(shortName(folder.prefix) || 'Files');
	const size = $derived(folder.files.reduce((sum, file) => sum + file.size, 0));
</script>

<svelte:head><title>{title}</title></svelte:head>

<header class="top">
	<div>
		<h1 class="break">{title}</h1>
		<p class="muted number" role="status">
			{folder.loading ? 'Reading…' : plural(folder.rows.length, 'entry', 'entries')}{size > 0 ? `, ${bytes(size, settings.units)}` : ''}
		</p>
	</div>
	{#if folder.files.length + folder.prefixes.length > 12}
		<label><span class="hidden">Filter by name</span><input class="input" type="search" placeholder="Filter by name" bind:value={folder.filter} autocomplete="off" /></label>
	{/if}
</header>

<section class="card" aria-label="Contents">
	{#if folder.rows.length > 0}
		<VirtualList items={folder.rows} height={56} key={(row) => row.name} role="list" label="Files and folders">
			{#snippet row(item)}
				{@const file = item.kind === 'file' ? item.file : null}
				{@const kind = file ? kindOf(file.name, file.content_type) : 'folder'}
				<div role="listitem" class="line" data-row={item.name}>
					<a href={href(item.name)}>
						<span class="sign" class:folder={!file}><Icon name={kind === 'pdf' ? 'text' : kind === 'other' ? 'file' : kind} size={20} /></span>
						<span class="two">
							<span class="cut name">{visible(item.label)}</span>
							{#if file}<span class="hint number">{bytes(file.size, settings.units)}, {day(Date.parse(file.created_at))}</span>
							{:else if item.kind === 'folder' && item.sum}<span class="hint number">{plural(item.sum.files, 'file')}, {bytes(item.sum.size, settings.units)}</span>{/if}
						</span>
					</a>
					{#if file}
						<button class="button bare square" aria-label="Download {visible(item.label)}" title="Download" onclick={() => void download(file.name)}><Icon name="download" /></button>
					{:else}
						<span class="muted next"><Icon name="chevron" size={16} /></span>
					{/if}
				</div>
			{/snippet}
		</VirtualList>
	{:else if folder.error}
		<div class="empty">
			<Icon name="warn" size={30} /><strong>It cannot be read now</strong>
			<p>{folder.error}</p>
			<button class="button" onclick={() => void folder.load()}>Try again</button>
		</div>
	{:else if !folder.loading}
		<div class="empty"><Icon name="folder" size={34} /><strong>{folder.filter ? `No name here contains “${folder.filter}”` : 'This folder is empty'}</strong></div>
	{:else}
		<div class="empty"><p>Reading…</p></div>
	{/if}
</section>

<style>
	.line {
		position: relative;
		display: flex;
		align-items: center;
		gap: 8px;
		height: 56px;
		padding-right: 10px;
		border-bottom: 1px solid var(--line);
	}
	.line:hover {
		background: var(--hover);
	}
	a {
		flex: 1;
		display: flex;
		align-items: center;
		gap: 14px;
		min-width: 0;
		height: 100%;
		padding-left: 18px;
		color: var(--text);
	}
	a:hover {
		text-decoration: none;
	}
	a:focus-visible {
		outline-offset: -3px;
	}
	.sign {
		color: var(--muted);
	}
	.sign.folder {
		color: var(--accent);
	}
	.two {
		display: grid;
		min-width: 0;
		line-height: 1.35;
	}
	.name {
		font-weight: 540;
	}
	.next {
		display: grid;
		place-items: center;
		width: 34px;
	}
</style>
