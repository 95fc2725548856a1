<!-- What was added or edited lately in all the caller's folders, and by whom. -->
<script lang="ts">
	import { replaceState } from '$app/navigation';
	import { page } from '$app/state';
	import type { FileEntry, RecentFile } from '$lib/api';
	import { ago, minute } from '$lib/format/format';
	import { isMedia, kindOf } from '$lib/format/kind';
	import { fileHref, folder, folderHref, shortName, visible } from '$lib/format/names';
	import { isSystemFile } from '$lib/format/system-files';
	import { live } from '$lib/state/live.svelte';
	import { readRecent } from '$lib/state/recent';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import FileActions from './FileActions.svelte';
	import FileIcon from './FileIcon.svelte';
	import FileName from './FileName.svelte';
	import Icon from './Icon.svelte';
	import ListViewer, { view } from './ListViewer.svelte';
	import Loaded from './Loaded.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';
	import RowGestures from './RowGestures.svelte';
	import RowShortcuts from './RowShortcuts.svelte';
	import Sentence from './Sentence.svelte';
	import SystemFilesSwitch from './SystemFilesSwitch.svelte';
	import Thumbnail from './Thumbnail.svelte';
	import VirtualList from './VirtualList.svelte';

	const REFRESH_MS = 60_000;

	// The history entry keeps both, so that Back returns to the same list.
	const steps = $derived(page.state.recent?.steps ?? 1);
	const othersOnly = $derived(page.state.recent?.othersOnly ?? false);
	const show = (steps: number, othersOnly: boolean) => replaceState(location.href, { recent: { steps, othersOnly } });

	const isOwn = ({ saved_by }: RecentFile): boolean => !!saved_by && saved_by === session.user?.name;
	const remote = new Remote((signal) => readRecent(steps, othersOnly ? (recent) => !isOwn(recent) : () => true, signal));
	const rows = $derived(remote.value?.files.filter(({ file }) => settings.shows(file.name)) ?? []);
	const files = $derived(rows.map(({ file }) => file));
	let actions: FileActions | undefined = $state();
	let rowList: VirtualList<RecentFile> | undefined = $state();

	$effect(() => remote.poll(REFRESH_MS));

	function reveal(name: string): void {
		const index = files.findIndex((file) => file.name === name);
		if (index >= 0) rowList?.reveal(index);
	}

	function describe(recent: RecentFile): string {
		const author = isOwn(recent) ? 'you' : recent.saved_by;
		return `${recent.is_new ? 'Added' : 'Edited'}${author ? ` by ${visible(author)}` : ''}`;
	}

	const items = (file: FileEntry): MenuItem[] => [{ label: 'Open its folder', icon: 'folder', href: folderHref(folder(file.name)) }, ...(actions?.fileItems(file) ?? [])];
	const itemsByName = (name: string): MenuItem[] => files.filter((file) => file.name === name).flatMap(items);

	function open(event: MouseEvent, file: FileEntry): void {
		if (event.ctrlKey || event.metaKey || event.shiftKey || !isMedia(kindOf(file.name, file.content_type))) return;
		event.preventDefault();
		view(file);
	}
</script>

<svelte:head><title>Recent · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>Recent</h1>
		{#if session.user}<label class="choice"><input type="checkbox" checked={othersOnly} onchange={() => show(1, !othersOnly)} />Only from others</label>{/if}
	</header>
	<section class="card">
		<Loaded {remote}>
			{#snippet children(list)}
				<VirtualList bind:this={rowList} items={rows} height={64} key={({ file }) => file.name} role="list" label="Recent files">
					{#snippet row(recent)}
						{@const { file, saved_at } = recent}
						{@const label = shortName(file.name)}
					{@const place = visible(folder(file.name).slice(0, -1))}
						<div role="listitem" class="row line" data-row={file.name}>
							<span class="icon"><FileIcon name={file.name} contentType={file.content_type} size={26} /><Thumbnail {file} /></span>
							<span class="texts">
								<a data-opens href={fileHref(file.name)} title={visible(file.name)} aria-label={label} onclick={(event) => open(event, file)}><FileName {label} /></a>
								<time class="hint number" datetime={saved_at} title={minute(saved_at)}>{ago(saved_at, live.now)}</time>
								<span class="hint cut"><Sentence text="{describe(recent)} in {place || 'Files'}" names={[place]} /></span>
							</span>
							<Menu label="Actions for {label}" items={() => items(file)} />
						</div>
					{/snippet}
				</VirtualList>
				{#if rows.length === 0}
					<div class="empty" data-testid="empty"><Icon name="wait" size={34} /><strong>{list.hasMore ? 'Nothing found so far' : 'Nothing new in the last 30 days'}</strong></div>
				{/if}
				<SystemFilesSwitch count={list.files.filter(({ file }) => isSystemFile(file.name)).length} />
				{#if list.hasMore}<div class="body"><button class="button" disabled={remote.loading} onclick={() => show(steps + 1, othersOnly)}>Show more</button></div>{/if}
			{/snippet}
		</Loaded>
	</section>
</div>

<RowGestures items={itemsByName} />
<RowShortcuts rows={files} items={itemsByName} />
<ListViewer {files} loading={remote.value === null} actions={actions?.viewerItems} {reveal} />
<FileActions bind:this={actions} onchange={() => remote.load()} />

<style>
	.line {
		height: 64px;
		padding: 0 6px 0 10px;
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
		width: 44px;
		height: 44px;
		border-radius: var(--radius-small);
		overflow: hidden;
	}
	.texts {
		display: grid;
		flex: 1;
		grid-template-columns: minmax(0, 1fr) auto;
		align-items: center;
		column-gap: 10px;
	}
	.cut {
		grid-column: span 2;
	}
	a {
		color: var(--text);
		font-weight: 520;
		line-height: 24px;
	}
</style>
