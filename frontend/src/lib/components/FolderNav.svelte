<!-- A user's home and shared folders: below the screens, or on a phone in a strip above a folder. -->
<script lang="ts">
	import { untrack } from 'svelte';
	import { page } from '$app/state';
	import type { UserInfo } from '$lib/api';
	import { rightsByName } from '$lib/format/grants';
	import { folderHref, isFolder, NAMES, shortName, visible } from '$lib/format/names';
	import { folderLabels } from '$lib/format/sharing';
	import { dropInto } from '$lib/state/drag';
	import { session } from '$lib/state/session.svelte';
	import { sharing } from '$lib/state/sharing.svelte';
	import Icon, { type IconName } from './Icon.svelte';

	const { user }: { user: UserInfo } = $props();

	$effect(() => {
		if (session.operates || hasNamesakes) untrack(() => sharing.loadFolders());
	});
	/** An admin has no grants on single folders, and gets the shared folders outside people's homes. */
	const common = $derived(sharing.folders.filter(({ members }) => members.every(({ role }) => role !== 'home')).map(({ folder }) => folder));
	const granted = $derived(rightsByName(user.grants).map(([on]) => on).filter((on) => on !== '/' && isFolder(on) && !on.startsWith(user.home)));
	const shared = $derived([...new Set([...granted, ...(session.operates ? common : [])])].sort(NAMES.compare));
	const hasNamesakes = $derived(new Set(granted.map(shortName)).size < granted.length);
	const labels = $derived(folderLabels(shared, sharing.folders));

	const isOnFolder = $derived(page.params.path !== undefined && page.url.search === '');
	const current = $derived([user.home, ...shared].filter((name) => `${page.params.path}/`.startsWith(name)).at(-1));
</script>

{#snippet link(name: string, label: string, icon: IconName)}
	<a class="row" href={folderHref(name)} title={visible(name)} aria-current={isOnFolder && name === current ? 'location' : undefined} {@attach dropInto(name)}>
		<Icon name={icon} /><span class="cut" translate={name === user.home ? undefined : 'no'}>{label}</span>
	</a>
{/snippet}

{#if shared.length > 0}
	<nav aria-label="Shared folders" class:wide-only={!isOnFolder}>
		{#if !user.has_lost_home}{@render link(user.home, 'My folder', 'home')}{/if}
		<p class="hint wide-only">Shared with you</p>
		{#each shared as name, index (name)}{@render link(name, labels[index] ?? '', 'folder')}{/each}
	</nav>
{/if}

<style>
	nav {
		margin: 12px 0;
		padding-top: 12px;
		border-top: 1px solid var(--line);
		overflow: auto;
	}
	p {
		padding: 10px 12px 4px;
	}
	a {
		gap: 12px;
		min-height: 36px;
		padding: 0 12px;
		border-radius: var(--radius-small);
		color: var(--muted);
		font-weight: 540;
		text-decoration: none;
		outline-offset: -2px;
	}
	a:hover,
	a[aria-current] {
		background: var(--hover);
		color: var(--text);
	}
	@media (max-width: 760px) {
		nav {
			display: flex;
			flex: 1;
			gap: 4px;
			margin: 0;
			padding: 6px 10px;
			border-top: 0;
			border-bottom: 1px solid var(--line);
		}
		a {
			flex: none;
			gap: 6px;
			max-width: 60vw;
		}
	}
</style>
