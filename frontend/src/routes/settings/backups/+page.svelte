<!-- The backups. `?add` opens the dialog for a new one. -->
<script lang="ts">
	import { page } from '$app/state';
	import BackupList from '$lib/components/backups/BackupList.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import Subpage from '$lib/components/Subpage.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
</script>

<Subpage title="Backups" parent={{ label: 'Settings', href: '/settings' }}>
	{#snippet actions()}<a class="button" href={OWNER_PAGES.restore}><Icon name="restore" />Restore from elsewhere</a>{/snippet}
	<p class="muted">A backup is an encrypted copy of all files, people and settings. Each run adds a snapshot, and sends only what is new.</p>
	<BackupList adding={page.url.searchParams.has('add')} />
</Subpage>
