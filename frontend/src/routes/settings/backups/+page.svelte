<!-- The backups. `?add` opens the dialog for a new one. -->
<script lang="ts">
	import { page } from '$app/state';
	import BackupList from '$lib/components/backups/BackupList.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import Subpage from '$lib/components/Subpage.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
</script>

<Subpage title="Backups" parent={{ label: 'Settings', href: '/settings' }}>
	{#snippet actions()}<GuideLink page="BACKUP" text="Help" /><a class="button" href={OWNER_PAGES.restore}><Icon name="restore" />Restore from elsewhere</a>{/snippet}
	<p class="muted">A backup is an encrypted copy of all files, people and settings.</p>
	<BackupList adding={page.url.searchParams.has('add')} />
</Subpage>
