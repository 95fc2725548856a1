<!-- Restores from the backup that `?backup=NAME` names, or else from any repository. -->
<script lang="ts">
	import { page } from '$app/state';
	import OwnBackupRestore from '$lib/components/backups/OwnBackupRestore.svelte';
	import RepositoryRestore from '$lib/components/backups/RepositoryRestore.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Subpage from '$lib/components/Subpage.svelte';
	import { live } from '$lib/state/live.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';

	const name = $derived(page.url.searchParams.get('backup'));
</script>

<Subpage title="Restore from {name || 'elsewhere'}" parent={{ label: 'Backups', href: OWNER_PAGES.backups }}>
	{#snippet actions()}<GuideLink page="RESTORE" text="Help" />{/snippet}
	{#if !live.me}<p class="empty">Loading…</p>
	{:else if name}{#key name}<OwnBackupRestore {name} />{/key}
	{:else}<RepositoryRestore />{/if}
</Subpage>
