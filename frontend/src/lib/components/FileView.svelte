<!-- A file: what it is, its versions, and where each of its chunks is. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { api, ApiError, type Located, type Stat } from '$lib/api';
	import { ago, bytes, dateTime, plural } from '$lib/format/format';
	import { hasPreview } from '$lib/format/kind';
	import { base, crumbs, folder, folderHref, getCommand, visible } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import { live } from '$lib/state/live.svelte';
	import { place, type How } from '$lib/state/placing';
	import { settings } from '$lib/state/settings.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { trash } from '$lib/state/trash.svelte';
	import { undo } from '$lib/state/undo';
	import { copiesWanted } from '$lib/state/verdict';
	import ChunkMap from './ChunkMap.svelte';
	import Conflicts from './Conflicts.svelte';
	import Copy from './Copy.svelte';
	import Icon from './Icon.svelte';
	import Menu, { type MenuItem } from './Menu.svelte';
	import NameDialog from './NameDialog.svelte';
	import Preview from './Preview.svelte';
	import ReplaceDialog from './ReplaceDialog.svelte';
	import ShareDialog from './ShareDialog.svelte';
	import Versions from './Versions.svelte';

	const { name }: { name: string } = $props();

	let stat = $state.raw<Stat | null>(null);
	let error = $state.raw<unknown>(null);
	let located = $state.raw<Located | null>(null);
	let down = $state('');
	let naming = $state<How | null>(null);
	let sharing = $state(false);
	/** What could not be done, for there is a file of that name. */
	let taken = $state.raw<{ how: How; to: string } | null>(null);
	const head = $derived(stat?.versions.find((v) => v.head) ?? stat?.versions[0] ?? null);
	const showable = $derived(head !== null && hasPreview(name, head.size, head.content_type));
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

	/** Who hashed what when, and who would own what: it asks every member, so only when something changed. */
	async function locate() {
		if ((head?.chunks ?? 0) > MANY || live.link === 'barred') return;
		located = await api.locate(name, down || undefined).catch(() => null);
	}

	onMount(() => {
		void load().then(locate);
		const stop = live.whenEvent((event) => {
			if (event.type === 'member' || event.type === 'repaired' || event.type === 'delivered') void load().then(locate);
			if (event.type === 'written' && event.name === name) void load().then(locate);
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

	async function remove() {
		if (!head) return;
		try {
			const item = await trash.remove({
				name,
				cid: head.cid,
				size: head.size,
				contentType: head.content_type ?? null,
				attributes: head.attributes,
				etag: `"${head.version}"`
			});
			await goto(folderHref(folder(name)));
			toasts.show(`Deleted ${visible(base(name))}`, 'plain', { label: 'Undo', run: () => void undo([item]) });
		} catch (e) {
			toasts.fail('Delete', e);
		}
	}

	async function put(how: How, to: string, over = false) {
		[naming, taken] = [null, null];
		const { done, taken: left } = await place(how, [{ from: name, to }], () => Promise.resolve(), over);
		if (left.length > 0) taken = { how, to };
		if (done.length > 0) await goto(`/file/${api.encodeName(to)}`);
	}

	const more = (): MenuItem[] => [
		{ label: 'Rename…', icon: 'rename', may: session.may('write', name), run: () => (naming = 'move') },
		{ label: 'Copy…', icon: 'files', run: () => (naming = 'copy') },
		{ label: 'Delete', icon: 'trash', danger: true, may: session.may('write', name), run: () => void remove() }
	];
</script>

<svelte:head><title>{visible(base(name))} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div class="where">
			<nav aria-label="Folders">
				<ol class="row wrap crumbs">
					<li><a href="/files/">Files</a></li>
					{#each crumbs(folder(name)) as crumb (crumb.prefix)}<li><a href={folderHref(crumb.prefix)}>{visible(crumb.label)}</a></li>{/each}
				</ol>
			</nav>
			<h1 class="break">{visible(base(name))}</h1>
		</div>
		{#if head}
			<div class="row">
				<span class="plain-link"><Copy text={session.publicOrigin + api.filePath(name)} label="Copy the link" shown="Copy link" /></span>
				{#if session.may('admin', name)}<button class="button" onclick={() => (sharing = true)}><Icon name="share" />Share…</button>{/if}
				<button class="button primary" onclick={() => void download(name)}><Icon name="download" />Download</button>
				{#if session.writes}<Menu label="More actions for this file" items={more} small={false} />{/if}
			</div>
		{/if}
	</header>

	{#if error instanceof ApiError && error.status === 404}
		<div class="card empty"><Icon name="search" size={32} /><strong>File not found</strong><p>It may have been deleted or renamed.</p></div>
		<Versions {name} versions={[]} onchange={() => void load().then(locate)} />
	{:else if error && !stat}
		<div class="card empty">
			<Icon name="warn" size={32} /><strong>This file is unavailable</strong>
			<p>{error instanceof Error ? error.message : String(error)}</p>
			<button class="button" onclick={() => void load()}>Try again</button>
		</div>
	{:else if stat && head}
		{#if stat.consistency === 'local'}
			<p class="notice tone-warn"><Icon name="warn" />Too few members answered, so this information may be out of date.</p>
		{/if}
		{#if stat.versions.length > 1}
			<section class="card">
				<header><h2>{plural(stat.versions.length, 'concurrent version')}</h2></header>
				<div class="body grid"><Conflicts {name} onresolved={() => void load()} /></div>
			</section>
		{/if}

		<div class="grid" class:two={showable && stat.versions.length === 1}>
			<section class="card facts-card">
				<header><h2>About</h2></header>
				<dl class="facts body">
					<dt>Size</dt>
					<dd>{bytes(head.size, settings.units)} <span class="muted">in {plural(head.chunks, 'chunk')}</span></dd>
					<dt>Type</dt>
					<dd>{head.content_type ?? 'not given'}</dd>
					<dt>Stored</dt>
					<dd>{dateTime(head.created_at)} <span class="muted">({ago(head.created_at, live.now)})</span></dd>
					<dt>CID</dt>
					<dd class="id"><code>{head.cid}</code><Copy text={head.cid} label="Copy the CID" /></dd>
					<dt>Version</dt>
					<dd class="id"><code>{head.version}</code><Copy text={head.version} label="Copy the version" /></dd>
					<dt>Shell</dt>
					<dd class="id"><code>{getCommand(name)}</code><Copy text={getCommand(name)} label="Copy the command" /></dd>
				</dl>
			</section>
			{#if showable && stat.versions.length === 1}
				<section class="card preview-card">
					<header><h2>Preview</h2></header>
					<Preview {name} version={head.version} size={head.size} contentType={head.content_type} />
				</section>
			{/if}
		</div>

		<Versions {name} versions={stat.versions} onchange={() => void load().then(locate)} />

		{#if live.link !== 'barred'}
			<section class="card">
				<header><h2>Chunk placement</h2></header>
				<div class="body"><ChunkMap chunks={stat.chunks} leaves={head.chunks} members={live.members} wanted={live.cluster ? copiesWanted(live.cluster) : 1} me={live.me} now={live.now} {located} {down} ondown={(node) => {
							down = node;
							void locate();
						}} /></div>
			</section>
		{/if}
	{:else}
		<div class="empty"><p>Loading…</p></div>
	{/if}
</div>

{#if sharing}<ShareDialog {name} onclose={() => (sharing = false)} />{/if}

{#if naming}
	{@const how = naming}
	{@const verb = how === 'move' ? 'Rename' : 'Copy'}
	<NameDialog title={verb} {name} {verb} onname={(to) => put(how, to)} onclose={() => (naming = null)} />
{/if}

{#if taken}
	{@const { how, to } = taken}
	<ReplaceDialog names={[to]} onreplace={() => void put(how, to, true)} onclose={() => (taken = null)} />
{/if}

<style>
	.where {
		min-width: 0;
	}
	.crumbs {
		gap: 0 6px;
		color: var(--muted);
	}
	.crumbs li + li::before {
		content: '/';
		margin-right: 6px;
	}
	.two {
		grid-template-columns: minmax(0, 1fr) minmax(0, 1.1fr);
		align-items: start;
	}
	.id {
		display: flex;
		align-items: flex-start;
		gap: 6px;
	}
	.id :global(button) {
		margin: -3px 0;
	}
	.id code {
		overflow-wrap: anywhere;
	}
	.preview-card {
		overflow: hidden;
	}
	/* A phone has no room for it, and more use for a link that needs no token. */
	@media (max-width: 760px) {
		.plain-link {
			display: none;
		}
	}
	@media (max-width: 1000px) {
		.two {
			grid-template-columns: minmax(0, 1fr);
		}
		.preview-card {
			order: -1;
		}
	}
</style>
