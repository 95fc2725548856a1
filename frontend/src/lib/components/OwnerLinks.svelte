<!-- The way to the pages on which an admin looks after the cluster. -->
<script lang="ts">
	import { OWNER_PAGES } from '$lib/state/screens';
	import Icon from './Icon.svelte';

	const LINKS = [
		{ href: OWNER_PAGES.backups, icon: 'shield', label: 'Backups', purpose: 'Back up and restore' },
		{ href: OWNER_PAGES.redundancy, icon: 'copy', label: 'Redundancy', purpose: 'How many copies are kept' },
		{ href: OWNER_PAGES.disks, icon: 'node', label: 'Disks', purpose: 'Add, replace or remove one' },
		{ href: OWNER_PAGES.https, icon: 'lock', label: 'HTTPS', purpose: 'Reach your files from anywhere' },
		{ href: OWNER_PAGES.tasks, icon: 'list', label: 'Background tasks', purpose: 'What each machine is doing' },
		{ href: OWNER_PAGES.setup, icon: 'selectAll', label: 'Set-up', purpose: 'Go through the first steps' }
	] as const;
</script>

<nav class="grid" aria-label="Administration">
	{#each LINKS as { href, icon, label, purpose } (href)}
		<a class="card row" {href}><Icon name={icon} size={22} /><span><strong>{label}</strong> <span class="hint wide-only">{purpose}</span></span></a>
	{/each}
</nav>

<style>
	nav {
		grid-template-columns: repeat(3, minmax(0, 1fr));
	}
	a {
		gap: 12px;
		padding: 14px 16px;
	}
	a:hover {
		background: var(--hover);
		text-decoration: none;
	}
	strong {
		display: block;
		color: var(--text);
		font-weight: 600;
	}
	@media (max-width: 1000px) {
		nav {
			grid-template-columns: repeat(2, minmax(0, 1fr));
		}
	}
	@media (max-width: 420px) {
		a {
			gap: 8px;
			padding-inline: 10px;
		}
	}
</style>
