<!-- The disks of the machines. `?node=ID` puts that machine first. -->
<script lang="ts">
	import { page } from '$app/state';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import MachineDisks from '$lib/components/storage/MachineDisks.svelte';
	import Subpage from '$lib/components/Subpage.svelte';
	import { live } from '$lib/state/live.svelte';

	/** Each listed machine is polled. */
	const MAX_LISTED = 12;

	const chosen = $derived(page.url.searchParams.get('node'));
	const machines = $derived(live.members.filter(({ status }) => status !== 'left').sort((a, b) => Number(b.id === chosen) - Number(a.id === chosen)));
</script>

<Subpage title="Disks" parent={{ label: 'Cluster', href: '/cluster' }}>
	{#snippet actions()}<GuideLink page="DISKS" text="Help" />{/snippet}
	<p class="muted">Another disk in a machine adds room. For another copy of your files, <a href="/cluster?add">add a machine</a>.</p>
	{#each machines.slice(0, MAX_LISTED) as member (member.id)}<MachineDisks {member} />{:else}<p class="empty">Loading…</p>{/each}
	{#if machines.length > MAX_LISTED}<p class="muted">For the other machines, choose one from the <a href="/cluster">list</a>, and then Disks.</p>{/if}
</Subpage>
