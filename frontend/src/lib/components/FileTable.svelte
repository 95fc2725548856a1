<!-- A folder as a table, with headers that sort it. Only the rows in sight exist. -->
<script lang="ts">
	import { tick, type Snippet } from 'svelte';
	import { modified } from '$lib/format/meta';
	import { ago, bytes, dateTime, plural } from '$lib/format/format';
	import { fileType } from '$lib/format/file-type';
	import { visible } from '$lib/format/names';
	import { drag, dropInto } from '$lib/state/drag';
	import type { Row } from '$lib/state/folder.svelte';
	import { live } from '$lib/state/live.svelte';
	import { linkOf } from '$lib/state/rows';
	import type { Selection } from '$lib/state/selection.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings, type SortKey } from '$lib/state/settings.svelte';
	import FileIcon from './FileIcon.svelte';
	import FileName from './FileName.svelte';
	import Icon from './Icon.svelte';
	import SharingBadges from './SharingBadges.svelte';
	import Thumbnail from './Thumbnail.svelte';
	import VirtualList from './VirtualList.svelte';

	interface Props {
		selection: Selection;
		href: (name: string) => string;
		onopen: (event: MouseEvent, row: Row) => void;
		/** Called when rows are dropped on a folder. */
		onmove?: ((names: string[], to: string) => void) | undefined;
		onresolve?: ((name: string) => void) | undefined;
		control: Snippet<[row: Row]>;
	}
	const { selection, href, onopen, onmove, onresolve, control }: Props = $props();
	const ROW = 48;
	const COLUMNS: [key: SortKey, label: string, css: string][] = [
		['name', 'Name', 'c-name'],
		['size', 'Size', 'c-size'],
		['type', 'Type', 'c-type'],
		['modified', 'Modified', 'c-time']
	];

	const folder = $derived(selection.folder);
	const ordered = (key: SortKey) => (settings.sort !== key ? 'none' : settings.descending ? 'descending' : 'ascending');

	let table: HTMLElement | undefined = $state();
	let list: VirtualList<Row> | undefined = $state();

	export function reveal(index: number): void {
		list?.reveal(index);
	}

	async function moveFocus(event: KeyboardEvent, index: number): Promise<void> {
		const to = { ArrowUp: index - 1, ArrowDown: index + 1, Home: 0, End: folder.rows.length - 1 }[event.key];
		if (to === undefined || !folder.rows[to] || event.ctrlKey || event.metaKey || event.altKey) return;
		event.preventDefault();
		reveal(to);
		await tick();
		linkOf(table?.querySelector(`[aria-rowindex="${to + 2}"]`))?.focus();
	}
</script>

<div bind:this={table} role="table" aria-label="Files" aria-rowcount={folder.rows.length + 1} class="files" aria-busy={folder.loading}>
	<div role="rowgroup">
		<div role="row" class="line head" aria-rowindex="1">
			<span role="columnheader" class="c-pick">
				<input type="checkbox" aria-label="Select all" checked={selection.isAll} onchange={(e) => (e.currentTarget.checked ? selection.selectAll() : selection.clear())} />
			</span>
			{#each COLUMNS as [key, label, css] (key)}
				<span role="columnheader" class={css} aria-sort={ordered(key)}>
					<button class="sort" onclick={() => settings.sortBy(key)}
						>{label}{#if settings.sort === key}<Icon name={settings.descending ? 'down' : 'up'} size={13} />{/if}</button
					>
				</span>
			{/each}
			<span role="columnheader" class="c-menu"><span class="hidden">Actions</span></span>
		</div>
	</div>
	<VirtualList bind:this={list} items={folder.rows} height={ROW} key={(item) => item.name} label="Files">
		{#snippet row(item, index)}
			{@const file = item.kind === 'file' ? item.file : undefined}
			{@const sum = item.kind === 'folder' ? item.sum : undefined}
			{@const size = file ?? sum ? bytes((file ?? sum)?.size ?? 0, settings.units) : undefined}
			{@const time = file ? modified(file) : sum?.newest}
			{@const date = time === undefined ? '' : ago(time, live.now)}
			<div
				role="row"
				tabindex="-1"
				class="line"
				aria-rowindex={index + 2}
				class:picked={selection.has(item.name)}
				data-row={item.name}
				draggable={!!onmove && session.may('write', item.name)}
				onkeydown={(e) => void moveFocus(e, index)}
				ondragstart={(e) => drag(e, selection.draggedWith(item.name))}
				{@attach !file && dropInto(item.name, onmove)}
			>
				<span role="cell" class="c-pick">
					<label>
						<input
							type="checkbox"
							aria-label="Select {file ? '' : 'the folder '}{visible(item.label)}"
							checked={selection.has(item.name)}
							onclick={(e) => selection.toggle(item.name, e.shiftKey)}
						/>
					</label>
				</span>
				<span role="cell" class="c-name row">
					<span class="kind">
						<FileIcon name={item.name} contentType={file?.content_type} />
						{#if file}<Thumbnail {file} />{/if}
					</span>
					<span class="two">
						<a data-opens class="cut name" draggable="false" href={href(item.name)} title={visible(item.parent + item.label)} onclick={(e) => onopen(e, item)} aria-label={visible(item.label)}><FileName label={visible(item.label)} /></a>
						{#if item.parent}<span class="hint cut">in <span translate="no">{visible(item.parent.slice(0, -1))}</span></span>
						{:else if size}<span class="hint cut narrow number">{sum ? `${plural(sum.files, 'file')}, ${size}` : `${size}, ${date}`}</span>{/if}
					</span>
					<SharingBadges name={item.name} />
					{#if file && file.conflicts > 0 && onresolve}
						<button class="badge tone-warn conflict" onclick={() => onresolve(file.name)}><Icon name="conflict" size={14} />{plural(file.conflicts, 'conflict')}</button>
					{/if}
				</span>
				<span role="cell" class="c-size number" class:muted={!size}>{size ?? '–'}</span>
				<span role="cell" class="c-type muted cut">{file ? fileType(file.name, file.content_type).label : sum ? plural(sum.files, 'file') : 'Folder'}</span>
				<span role="cell" class="c-time muted number" title={time === undefined ? undefined : `${file ? '' : 'The newest file in it: '}${dateTime(time)}`}>{date}</span>
				<span role="cell" class="c-menu">{@render control(item)}</span>
			</div>
		{/snippet}
	</VirtualList>
</div>

<style>
	.line {
		display: grid;
		grid-template-columns: 22px minmax(0, 1fr) 96px minmax(0, 180px) 108px 40px;
		align-items: center;
		gap: 0 14px;
		height: 48px;
		padding: 0 10px 0 16px;
		border-bottom: 1px solid var(--line);
	}
	.line:not(.head):hover {
		background: var(--hover);
	}
	.line.picked:not(.head) {
		background: var(--accent-soft);
	}
	.line:global(.drop-here) {
		outline: 2px solid var(--accent);
		outline-offset: -2px;
		background: var(--accent-soft);
	}
	.head {
		height: 38px;
		color: var(--muted);
		font-size: 0.93rem;
	}
	.sort {
		display: inline-flex;
		align-items: center;
		gap: 4px;
		padding: 2px 0;
		border: 0;
		background: none;
		color: inherit;
		font-weight: 560;
		cursor: pointer;
	}
	.sort:hover {
		color: var(--text);
	}
	.c-size {
		text-align: right;
	}
	.c-time {
		white-space: nowrap;
	}
	/* A finger that just misses the checkbox must not open the row. */
	label {
		display: block;
		margin: 0 -8px 0 -14px;
		padding: 15px 14px;
	}
	input[type='checkbox'] {
		width: 16px;
		height: 16px;
		margin: 0;
		accent-color: var(--accent);
		display: block;
	}
	.kind {
		position: relative;
		display: grid;
		place-items: center;
		flex: none;
		width: 32px;
		height: 32px;
		overflow: hidden;
		border-radius: 5px;
	}
	.two {
		display: grid;
		min-width: 0;
		line-height: 1.3;
	}
	.name {
		color: var(--text);
		font-weight: 520;
		line-height: 24px;
	}
	.narrow {
		display: none;
	}
	.conflict {
		border: 0;
		cursor: pointer;
	}
	@media (max-width: 900px) {
		.line {
			grid-template-columns: 22px minmax(0, 1fr) 88px 100px 40px;
		}
		.c-type {
			display: none;
		}
	}
	@media (max-width: 760px) {
		.line {
			grid-template-columns: 22px minmax(0, 1fr) 40px;
			gap: 0 12px;
			padding: 0 6px 0 14px;
		}
		.c-size,
		.c-time {
			display: none;
		}
		.narrow {
			display: block;
		}
	}
</style>
