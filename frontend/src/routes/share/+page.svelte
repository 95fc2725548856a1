<!--
	The page of a share link: what was shared, and nothing else about the store or its machines.

	The key is in the URL fragment, which browsers do not send to servers.
-->
<script lang="ts">
	import { tick } from 'svelte';
	import { page } from '$app/state';
	import { ApiError } from '$lib/api';
	import DropFiles from '$lib/components/DropFiles.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import LinkPassword from '$lib/components/LinkPassword.svelte';
	import Logo from '$lib/components/Logo.svelte';
	import SharedFile from '$lib/components/SharedFile.svelte';
	import SharedFolder from '$lib/components/SharedFolder.svelte';
	import { may, sharedBy } from '$lib/format/grants';
	import { fragment, readFragment } from '$lib/format/links';
	import { crumbs, isFolder, shortName, visible } from '$lib/format/names';
	import { dropInto } from '$lib/state/drag';
	import { explain } from '$lib/state/explain';
	import { restoreScroll } from '$lib/state/scroll';
	import { session } from '$lib/state/session.svelte';
	import { load, save } from '$lib/state/stored';

	const at = $derived(readFragment(page.url.hash));
	const key = $derived(at?.key ?? null);
	let error = $state<string | null>(null);
	let opening = $state(true);
	let locked = $state(false);

	$effect(() => {
		if (key !== null) void open(key);
	});

	/** The tab keeps the token for a link's password under this name, so that a reload does not ask again. */
	const unlockedName = (key: string) => `unlocked.${key.split('.')[0]}`;

	async function open(key: string, token = load('session', unlockedName(key), (v) => (typeof v === 'string' ? v : null))) {
		if (token) save('session', unlockedName(key), token);
		session.visit(token ?? key);
		[error, locked, opening] = [null, false, true];
		try {
			await session.learn();
		} catch (e) {
			// Any other 401 means that the link has ended, and sets `session.needed`.
			if (e instanceof ApiError && e.status === 401) locked = e.kind === 'password-required';
			else error = explain(e);
		}
		opening = false;
	}

	const grants = $derived(session.me?.grants ?? []);
	/** The file or folder that was shared; empty for all there is. */
	const root = $derived(sharedBy(grants));
	const name = $derived(root + (at?.path ?? ''));
	const inFolder = $derived(name === '' || isFolder(name));
	const reads = $derived(grants.some(({ right }) => right !== 'add' && right !== 'write'));
	const way = $derived(crumbs(name.slice(root.length)));
	const href = (name: string) => (at ? fragment({ ...at, path: name.slice(root.length) }) : '');

	/** The scroll position in each folder. The router does not handle a change of the fragment. */
	// eslint-disable-next-line svelte/prefer-svelte-reactivity -- scrolling must not rerun the effect
	const positions = new Map<string, number>();
	let main: HTMLElement | undefined = $state();
	$effect(() => {
		const top = positions.get(name) ?? 0;
		if (top > 0 || scrollY > 0) restoreScroll(top);
		void tick().then(() => {
			// The link that was clicked is gone, so keyboard focus continues from here.
			if (document.activeElement === document.body) main?.focus({ preventScroll: true });
		});
	});
</script>

<svelte:window onscroll={() => positions.set(name, scrollY)} />

<svelte:head><title>Shared with you</title><meta name="robots" content="noindex" /></svelte:head>

<main bind:this={main} class="page" class:wide={inFolder && reads} id="main" tabindex="-1">
	{#if key === null}
		<div class="card empty">
			<Icon name="link" size={36} />
			<h1>This link is not complete</h1>
			<p>Copy the whole link, including the part after the # sign.</p>
		</div>
	{:else if opening}
		<div class="empty"><p>Loading…</p></div>
	{:else if locked}
		<LinkPassword {key} onunlocked={(token) => void open(key, token)} onended={() => (locked = false)} />
	{:else if session.needed}
		<div class="card empty" data-testid="ended">
			<Icon name="link" size={36} />
			<h1>This link no longer works</h1>
			<p>It has expired, the sender has turned it off, or the files were moved or deleted.</p>
			<p>Ask the sender for a new link.</p>
		</div>
	{:else if session.me}
		{#if way.length > 0}
			<nav aria-label="Folders">
				<ol class="row wrap" translate="no">
					<li><a href={href(root)} {@attach dropInto(root)}>{shortName(root) || 'Files'}</a></li>
					{#each way.slice(0, -1) as crumb (crumb.prefix)}<li><a href={href(root + crumb.prefix)} {@attach dropInto(root + crumb.prefix)}>{visible(crumb.label)}</a></li>{/each}
				</ol>
			</nav>
		{/if}
		{#key name}
			{#if !inFolder}<SharedFile {name} />
			{:else if reads}<SharedFolder prefix={name} {href} />
			{:else}
				<header class="top">
					<div>
						<h1 class="break">Send files to <span translate="no">{shortName(name) || 'us'}</span></h1>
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
	.wide {
		max-width: 1200px;
	}
	h1 {
		color: var(--text);
	}
	li + li::before {
		content: '/';
		margin-right: 10px;
		color: var(--muted);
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
