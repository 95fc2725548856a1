<!-- The screens behind the tab Manage. -->
<script lang="ts">
	import { page } from '$app/state';
	import { manageTabsFor } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';

	const tabs = $derived(manageTabsFor(session, page.url));
</script>

{#if tabs.length > 0}
	<nav aria-label="Manage">
		{#each tabs as { label, href, isCurrent } (label)}<a {href} aria-current={isCurrent ? 'page' : undefined}>{label}</a>{/each}
	</nav>
{/if}

<style>
	nav {
		display: flex;
		padding: 0 16px;
		border-bottom: 1px solid var(--line);
		background: var(--surface);
		overflow-x: auto;
	}
	a {
		padding: 14px 12px 11px;
		border-bottom: 2px solid transparent;
		border-radius: 0;
		color: var(--muted);
		font-weight: 540;
		text-align: center;
		text-decoration: none;
		outline-offset: -2px;
	}
	a:hover {
		color: var(--text);
	}
	a[aria-current] {
		border-color: var(--accent);
		color: var(--accent);
	}
	@media (max-width: 760px) {
		nav {
			padding: 0 4px;
		}
		a {
			flex: auto;
			padding-inline: 2px;
			font-size: 0.86rem;
		}
	}
</style>
