<!-- A file's page: its content and versions first, and its technical details on request. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { api, ApiError, type Stat } from '$lib/api';
	import { modified } from '$lib/format/meta';
	import { bytes, minute, plural } from '$lib/format/format';
	import { fileType } from '$lib/format/file-type';
	import { hasPreview, kindOf } from '$lib/format/kind';
	import { base, fileHref, folder, folderHref, visible } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import { drafts } from '$lib/state/drafts.svelte';
	import { explain } from '$lib/state/explain';
	import { live } from '$lib/state/live.svelte';
	import { place, type How } from '$lib/state/placing';
	import { remove as removeFiles } from '$lib/state/removal';
	import { settings } from '$lib/state/settings.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Conflicts from './Conflicts.svelte';
	import Crumbs from './Crumbs.svelte';
	import FileDetails from './FileDetails.svelte';
	import Versions from './history/Versions.svelte';
	import FileIcon from './FileIcon.svelte';
	import Icon from './Icon.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';
	import NameDialog, { type FailedAttempt } from './NameDialog.svelte';
	import Preview from './Preview.svelte';
	import ShareDialog from './ShareDialog.svelte';
	import TextEditor from './TextEditor.svelte';

	const { name }: { name: string } = $props();

	let stat = $state.raw<Stat | null>(null);
	let error = $state.raw<unknown>(null);
	/** Counts the changes that may have moved the file's chunks. */
	let changes = $state(0);
	let naming = $state.raw<{ how: How; attempt?: FailedAttempt } | null>(null);
	let sharing = $state(false);
	const head = $derived(stat?.versions.find((v) => v.head) ?? stat?.versions[0] ?? null);
	const kind = $derived(kindOf(name, head?.content_type));
	const showable = $derived(head !== null && hasPreview(name, head.size, head.content_type));
	const draft = $derived(drafts.get(name));
	const editable = $derived(showable && (kind === 'text' || kind === 'other') && stat?.versions.length === 1 && session.may('write', name));
	const REFRESH_MS = 5_000;
	const MANY = 2_000;

	async function load() {
		try {
			stat = await api.stat(name);
			error = null;
		} catch (e) {
			error = e;
			if (e instanceof ApiError && e.status === 404) stat = null;
		}
	}

	const reload = () => void load().then(() => (changes += 1));
	const edit = () => void drafts.open(name).catch((e: unknown) => toasts.fail('Cannot edit', e));

	onMount(() => {
		void load();
		const stop = live.whenEvent((event) => {
			if (event.type === 'member' || event.type === 'repaired' || event.type === 'delivered') reload();
			if (event.type === 'written' && event.name === name) reload();
		});
		const timer = setInterval(() => {
			// Every chunk's owners are asked: for a large file that is no small question.
			if (!document.hidden && live.link !== 'lost' && (stat?.chunks.length ?? 0) < MANY) void load();
		}, REFRESH_MS);
		return () => {
			stop();
			clearInterval(timer);
		};
	});

	/** The page is left after a change, and so has nothing to reload. */
	const noReload = () => Promise.resolve();

	async function remove() {
		if (!stat || !head) return;
		const file = { ...head, name, etag: `"${head.version}"`, conflicts: stat.versions.length - 1 };
		if (await removeFiles([file], null, noReload)) await goto(folderHref(folder(name)));
	}

	async function put(how: How, to: string) {
		naming = null;
		const { done, failed } = await place(how, [{ from: name, to }], noReload);
		if (failed[0]) naming ??= { how, attempt: { name: to, error: failed[0].error } };
		if (done[0]) await goto(fileHref(done[0].to));
	}

	const more = (): MenuItem[] => [
		{ label: 'Rename…', icon: 'rename', may: session.may('write', name), run: () => (naming = { how: 'move' }) },
		{ label: 'Copy…', icon: 'files', run: () => (naming = { how: 'copy' }) },
		{ label: 'Delete', icon: 'trash', danger: true, may: session.may('write', name), run: () => void remove() }
	];
</script>

<svelte:head><title>{visible(base(name))} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div class="where">
			<Crumbs prefix={folder(name)} />
			<h1 class="break" translate="no">{visible(base(name))}</h1>
			{#if head}<p class="muted number">{fileType(name, head.content_type).label}, {bytes(head.size, settings.units)}, modified {minute(modified(head))}</p>{/if}
		</div>
		{#if head && !draft}
			<div class="row wrap">
				{#if editable}<button class="button compact" onclick={edit}><Icon name="rename" /><span>Edit</span></button>{/if}
				{#if session.offersShare(name)}<button class="button compact" onclick={() => (sharing = true)}><Icon name="share" /><span>Share…</span></button>{/if}
				<button class="button primary" onclick={() => void download(name)}><Icon name="download" />Download</button>
				{#if session.writes}<Menu label="More actions for this file" items={more} small={false} />{/if}
			</div>
		{/if}
	</header>

	{#if draft}{#key draft}<TextEditor {draft} onsaved={reload} />{/key}{/if}

	{#if error instanceof ApiError && error.status === 404}
		{#if !draft}<div class="card empty"><Icon name="search" size={32} /><strong>File not found</strong><p>It may have been deleted or renamed.</p></div>{/if}
		{#if session.seesHistory}<Versions {name} versions={[]} onchange={reload} />{/if}
	{:else if error && !stat}
		<div class="card empty">
			<Icon name="warn" size={32} /><strong>This file is unavailable</strong>
			<p>{explain(error)}</p>
			<button class="button" onclick={() => void load()}>Try again</button>
		</div>
	{:else if stat && head}
		{#if stat.consistency === 'local'}
			<p class="notice tone-warn"><Icon name="warn" />Too few machines answered, so this information may be out of date.</p>
		{/if}
		{#if stat.versions.length > 1}
			<section class="card">
				<header><h2>{plural(stat.versions.length, 'version')} to choose from</h2></header>
				<div class="body grid"><Conflicts {name} onresolved={() => void load()} /></div>
			</section>
		{:else if !draft}
			<section class="card" aria-label="Preview">
				{#if showable}<Preview {name} version={head.version} cid={head.cid} size={head.size} contentType={head.content_type} place="page" {editable} />
				{:else}<div class="empty"><FileIcon {name} contentType={head.content_type} size={40} /><p>There is no preview for this kind of file.</p></div>{/if}
			</section>
		{/if}

		{#if session.seesHistory}<Versions {name} versions={stat.versions} onchange={reload} />{/if}

		{#if !session.isMember}
			<details bind:open={settings.showsDetails}>
				<summary><Icon name="chevron" size={16} />Technical details</summary>
				{#if settings.showsDetails}<FileDetails {stat} {head} {changes} />{/if}
			</details>
		{/if}
	{:else}
		<div class="empty"><p>Loading…</p></div>
	{/if}
</div>

{#if sharing}<ShareDialog names={[name]} onclose={() => (sharing = false)} />{/if}

{#if naming}
	{@const { how, attempt } = naming}
	{@const verb = how === 'move' ? 'Rename' : 'Copy'}
	<NameDialog title={verb} {name} {verb} {attempt} onname={(to) => put(how, to)} onclose={() => (naming = null)} />
{/if}

<style>
	.where {
		min-width: 0;
	}
	summary {
		display: flex;
		align-items: center;
		gap: 6px;
		width: fit-content;
		min-height: 36px;
		padding-right: 8px;
		border-radius: var(--radius-small);
		color: var(--muted);
		font-weight: 560;
		cursor: pointer;
	}
	summary::-webkit-details-marker {
		display: none;
	}
	summary:hover {
		color: var(--text);
	}
	[open] summary {
		margin-bottom: 8px;
	}
	[open] summary :global(svg) {
		rotate: 90deg;
	}
</style>
