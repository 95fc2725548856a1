<!-- Tells an admin that the cluster has no alert or no backup. Other callers get no such counts. -->
<script lang="ts">
	import type { Health } from '$lib/api';
	import Icon from '../Icon.svelte';

	const { health }: { health: Health } = $props();
</script>

{#if health.alerts === 0}
	<p class="notice tone-info">
		<Icon name="info" />
		<span>There is no alert, so you will not be told when something breaks. <a href="/settings?add-alert">Add an alert</a></span>
	</p>
{/if}
{#if health.backups === 0}
	<p class="notice tone-info">
		<Icon name="info" />
		<span>There is no off-site backup. Add one with <code>kepler backup add</code>.</span>
	</p>
{/if}

<style>
	a {
		text-decoration: underline;
	}
</style>
