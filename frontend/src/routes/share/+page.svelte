<!--
	What a friend sees who opens a link: what was shared, and nothing else of this store or of the machines that keep it.

	The key is behind the # of the address, which browsers send to no server. It stays in the memory of this page.
-->
<script lang="ts">
	import { tick, untrack } from 'svelte';
	import { page } from '$app/state';
	import { ApiError } from '$lib/api';
	import DropFiles from '$lib/components/DropFiles.svelte';
	import Icon, { type IconName } from '$lib/components/Icon.svelte';
	import Logo from '$lib/components/Logo.svelte';
	import SharedFile from '$lib/components/SharedFile.svelte';
	import SharedFolder from '$lib/components/SharedFolder.svelte';
	import { may, sharedBy } from '$lib/format/grants';
	import { fragment, readFragment } from '$lib/format/links';
	import { crumbs, folder as folderOf, isFolder, shortName, visible } from '$lib/format/names';
	import { Folder } from '$lib/state/folder.svelte';
	import { session } from '$lib/state/session.svelte';
	import { uploads } from '$lib/state/uploads.svelte';

	const at = $derived(readFragment(page.url.hash));
	const key = $derived(at?.key ?? null);
	let error = $state<string | null>(null);

	$effect(() => {
		if (key !== null) void open(key);
	});

	async function open(key: string) {
		session.visit(key);
		error = null;
		try {
			await session.learn();
		} catch (e) {
			// A link that has ended is told by `session.needed`.
			if (!(e instanceof ApiError && e.status === 401)) error = e instanceof Error ? e.message : String(e);
		}
	}

	const grants = $derived(session.me?.grants ?? []);
	/** The file or folder that was shared; empty for all there is. */
	const root = $derived(sharedBy(grants));
	const name = $derived(root + (at?.path ?? ''));
	const inFolder = $derived(name === '' || isFolder(name));
	const reads = $derived(grants.some(({ right }) => right !== 'add' && right !== 'write'));
	const way = $derived(crumbs(name.slice(root.length)));
	/** The folder that one is in, if it may be seen: it stays while its files are looked at one by one. */
	const prefix = $derived(!reads || (root !== '' && !isFolder(root)) ? null : inFolder ? name : folderOf(name));
	let folder = $state.raw<Folder | null>(null);

	$effect(() => {
		const shown = prefix === null ? null : new Folder(prefix);
		folder = shown;
		if (!shown) return;
		untrack(() => void shown.load());
		const stop = uploads.whenStored(() => void shown.load());
		return () => {
			stop();
			shown.stop();
		};
	});

	/** How far down each was looked at: a folder that one comes back to is where it was. */
	const seen = new Map<string, number>();
	let main: HTMLElement | undefined = $state();
	$effect.pre(() => {
		const left = name;
		return () => seen.set(left, scrollY);
	});
	$effect(() => {
		const down = seen.get(name) ?? 0;
		void tick().then(() => {
			scrollTo(0, down);
			// What was clicked is gone: the keyboard goes on from here.
			if (document.activeElement === document.body) main?.focus({ preventScroll: true });
		});
	});

	const files = $derived((folder?.rows ?? []).filter((row) => row.kind === 'file').map((row) => row.name));
	const href = (name: string) => (at ? fragment({ ...at, path: name.slice(root.length) }) : '');
	/** Where the file so many places further on in the folder is shown. */
	const beside = (places: number) => {
		const other = files.includes(name) ? files[files.indexOf(name) + places] : undefined;
		return other === undefined ? undefined : href(other);
	};
	const [before, after] = $derived([beside(-1), beside(1)]);

	/** Arrow keys turn the pages, but for what uses them itself. */
	function turn(event: KeyboardEvent) {
		const taken = event.target instanceof HTMLElement && event.target.closest('input, video, audio, pre');
		const to = { ArrowLeft: before, ArrowRight: after }[event.key];
		if (to && !taken && !event.ctrlKey && !event.metaKey && !event.altKey) location.hash = to;
	}
</script>

<svelte:window onkeydown={turn} />
<svelte:head><title>Shared with you</title><meta name="robots" content="noindex" /></svelte:head>

{#snippet turnTo(href: string | undefined, label: string, icon: IconName)}
	{#if href}<a class="button square small" {href} aria-label={label} title={label}><Icon name={icon} size={16} /></a>
	{:else}<span class="button square small none" aria-hidden="true"><Icon name={icon} size={16} /></span>{/if}
{/snippet}

<main bind:this={main} class="page" id="main" tabindex="-1">
	{#if key === null}
		<div class="card empty">
			<Icon name="link" size={36} />
			<h1>This link is not complete</h1>
			<p>Copy the whole link, including the part after the # sign.</p>
		</div>
	{:else if session.needed}
		<div class="card empty" data-testid="ended">
			<Icon name="wait" size={36} />
			<h1>This link has expired</h1>
			<p>It expired or was revoked. Ask the sender for a new one.</p>
		</div>
	{:else if session.me}
		{#if way.length > 0}
			<nav class="row spread" aria-label="Folders">
				<ol class="row wrap">
					<li><a href={href(root)}>{shortName(root) || 'Files'}</a></li>
					{#each way.slice(0, -1) as crumb (crumb.prefix)}<li><a href={href(root + crumb.prefix)}>{visible(crumb.label)}</a></li>{/each}
				</ol>
				{#if before || after}
					<span class="row turns">
						{@render turnTo(before, 'Previous file', 'back')}
						{@render turnTo(after, 'Next file', 'chevron')}
					</span>
				{/if}
			</nav>
		{/if}
		{#key name}
			{#if !inFolder}<SharedFile {name} />
			{:else if reads}{#if folder}<SharedFolder {folder} {href} />{/if}
			{:else}
				<header class="top">
					<div>
						<h1 class="break">Send files to {shortName(name) || 'us'}</h1>
						<p class="muted">Others who have this link do not see what you send.</p>
					</div>
				</header>
			{/if}
			{#if inFolder && may(grants, 'add', name)}<DropFiles prefix={name} />{/if}
		{/key}
	{:else if error}
		<div class="card empty">
			<Icon name="warn" size={36} />
			<h1>This cannot be opened now</h1>
			<p>{error}</p>
			<button class="button" onclick={() => void open(key)}>Try again</button>
		</div>
	{/if}
	<footer class="row muted small"><Logo size={18} />Shared with KeplerFS</footer>
</main>

<style>
	.page {
		max-width: 880px;
		min-height: 100dvh;
		padding-top: 40px;
		grid-template-rows: auto;
	}
	h1 {
		color: var(--text);
	}
	li + li::before {
		content: '/';
		margin-right: 10px;
		color: var(--muted);
	}
	nav {
		min-height: 28px;
	}
	.turns {
		gap: 6px;
		flex: none;
	}
	/* It keeps its place, so that the other stays under the finger. */
	.none {
		opacity: 0.35;
		pointer-events: none;
	}
	footer {
		justify-content: center;
		padding: 18px 0 0;
	}
	@media (max-width: 760px) {
		.page {
			padding-top: 22px;
		}
	}
</style>
