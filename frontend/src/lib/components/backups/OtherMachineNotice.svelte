<!-- Leads to the machine that has a backup's disk, because only that one can read it. -->
<script lang="ts">
	import { failover, originOf } from '$lib/state/failover.svelte';
	import { live } from '$lib/state/live.svelte';
	import Notice from '../Notice.svelte';

	const { machine }: { machine: string } = $props();
	const member = $derived(live.alive.find(({ id }) => id === machine));
</script>

{#if !member}
	<Notice tone="warn" text="Only {machine} can read its disk, and it is not running. Switch it on, or move the disk and restore from elsewhere." />
{:else if member.http_port}
	<Notice tone="info" text="Only {machine} can read its disk, so the restore runs on its own page." />
	<p><a class="button primary" href={failover.target(originOf(member))} data-sveltekit-reload>Continue on {machine}</a></p>
{:else}
	<Notice tone="info" text="Only {machine} can read its disk, and its page is closed to the network." />
	<p>Run <code>kepler open</code> or <code>kepler backup restore</code> there.</p>
{/if}
