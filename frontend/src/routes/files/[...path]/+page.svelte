<!-- A folder. With `?trash`, `?history` or `?at=` it is that folder's trash, its history, or the folder as it was. `?recent` covers all folders, and `?shared` is the share target's inbox. -->
<script lang="ts">
	import { page } from '$app/state';
	import FolderView from '$lib/components/FolderView.svelte';
	import HistoryView from '$lib/components/history/HistoryView.svelte';
	import PastFolder from '$lib/components/history/PastFolder.svelte';
	import TrashView from '$lib/components/history/TrashView.svelte';
	import InboxView from '$lib/components/InboxView.svelte';
	import RecentView from '$lib/components/RecentView.svelte';

	const prefix = $derived.by(() => {
		const path = (page.params.path ?? '').replace(/\/+$/, '');
		return path === '' ? '' : `${path}/`;
	});
	const at = $derived(page.url.searchParams.get('at'));
</script>

{#key prefix}
	{#if at}{#key at}<PastFolder {prefix} {at} actor={page.url.searchParams.get('restore') ?? undefined} />{/key}
	{:else if page.url.searchParams.has('trash')}<TrashView {prefix} />
	{:else if page.url.searchParams.has('history')}<HistoryView {prefix} />
	{:else if page.url.searchParams.has('recent')}<RecentView />
	{:else if page.url.searchParams.has('shared')}<InboxView failure={page.url.searchParams.get('shared') ?? ''} />
	{:else}<FolderView {prefix} />{/if}
{/key}
