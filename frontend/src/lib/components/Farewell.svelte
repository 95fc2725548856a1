<!-- Letting a node go for good: it leaves by itself, or the others forget it. Both are asked about first. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, ApiError, type Member, type NodeHealth } from '$lib/api';
	import { bytes, count, duration, plural } from '$lib/format/format';
	import { removedAfterSecs } from '$lib/format/roster';
	import { explain } from '$lib/state/explain';
	import { originOf } from '$lib/state/failover.svelte';
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Details from './Details.svelte';
	import Dialog from './Dialog.svelte';
	import GuideLink from './GuideLink.svelte';
	import Icon from './Icon.svelte';

	interface Props {
		member: Member;
		mine: boolean;
		health: NodeHealth | null | undefined;
	}
	const { member, mine, health }: Props = $props();

	const roster = $derived(live.cluster?.roster ?? null);
	const votes = $derived(roster?.members.includes(member.id) ?? false);
	const wanted = $derived(roster?.replication_factor || 3);
	/** Who is here when it is gone. */
	const others = $derived(live.alive.filter((m) => m.id !== member.id));
	const gone = $derived(member.last_seen ? (live.now - Date.parse(member.last_seen)) / 1000 : null);
	const removedAfter = $derived(removedAfterSecs(roster, member.id));
	const forgotten = $derived(gone === null || removedAfter === null ? null : removedAfter - gone);

	let asking = $state<'leave' | 'forget' | null>(null);
	let busy = $state(false);
	let error = $state<string | null>(null);
	/** Only after a refusal, which says what is at stake. */
	let offersLost = $state(false);
	let isLost = $state(false);
	/** Asked to leave or to be forgotten, and not seen to be doing it yet. */
	let asked = $state(false);
	/** Chunks still here, as it last said; the most that it had since it began. */
	let said = $state<number | null>(null);
	let most = $state(0);
	const left = $derived(said ?? health?.surplus ?? null);

	onMount(() =>
		live.whenEvent((event) => {
			if (event.type === 'leaving' && event.node === member.id) said = event.left_chunks;
		})
	);
	$effect(() => {
		if (member.status === 'leaving' && left !== null && left > most) most = left;
	});

	async function act() {
		const what = asking;
		if (what === null) return;
		busy = true;
		error = null;
		try {
			const { nodes } = await (what === 'leave' ? api.leave(others.length < wanted) : api.forget(member.id, isLost));
			const refused = nodes.find((n) => !n.accepted);
			if (refused) throw new Error(refused.detail ?? `${refused.node} refused the request`);
			asked = true;
			close();
			const cause = nodes[0]?.detail;
			if (cause) toasts.show(`${member.id} is not removed yet: ${cause}`);
			else toasts.show(what === 'leave' ? `${member.id} is leaving` : `${member.id} is being removed from the roster`, 'good');
			await live.refresh();
		} catch (e) {
			error = explain(e);
			if (what === 'forget' && e instanceof ApiError && e.status === 409) offersLost = true;
		}
		busy = false;
	}
	const close = () => {
		asking = null;
		error = null;
		offersLost = false;
		isLost = false;
	};
</script>

<section class="card" data-testid="farewell">
	<header><h2>Remove this machine</h2><GuideLink page="OPERATIONS" section="remove-a-node" text="Help" /></header>
	<div class="body grid">
		{#if member.status === 'leaving'}
			<p>The machine is moving its data to other machines. It keeps serving, and stops when it is done.</p>
			{#if left !== null && most > 0}
				<progress max={most} value={most - left} aria-label="Handed off"></progress>
				<p class="hint number" role="status">{left === 0 ? 'All data is handed off.' : `${plural(left, 'chunk')} of ${count(most)} left to hand off`}</p>
			{/if}
		{:else if member.status === 'left' || (member.status === 'dead' && !votes)}
			<p class="row"><Icon name="check" size={16} />It has left. It is off the roster, but may still have the cluster's secrets. If it returns, it joins as a new machine.</p>
		{:else if member.status === 'dead'}
			<p>
				{gone === null ? 'It has been gone since before this machine started.' : `It has been gone for ${duration(gone)}.`}
				{#if forgotten !== null}{forgotten > 0 ? `It will be removed from the roster automatically in ${duration(forgotten)}.` : 'It is due for automatic removal from the roster.'}{/if}
				Until then its vote counts as missing.
			</p>
			<div><button class="button danger" disabled={asked} onclick={() => (asking = 'forget')}><Icon name="trash" size={16} />{asked ? 'Being forgotten…' : 'Forget it now…'}</button></div>
		{:else if !mine}
			<p class="muted">Decommission a machine from its own page. A machine that is only down temporarily needs no action.</p>
			<div><a class="button" href="{originOf(member)}/nodes/{encodeURIComponent(member.id)}" rel="noopener" data-sveltekit-reload><Icon name="link" />Decommission it on its own page</a></div>
		{:else if others.length === 0}
			<p class="muted">It is the only reachable machine, so no other can take its data.</p>
		{:else}
			<p class="muted">Moves this machine's data to other machines and removes it permanently. For a temporary stop, just stop the process.</p>
			<div><button class="button danger" disabled={asked} onclick={() => (asking = 'leave')}><Icon name="arrow" size={16} />{asked ? 'Leaving…' : 'Leave the cluster…'}</button></div>
		{/if}
	</div>
</section>

{#snippet leavesTwo()}
	{#if votes && roster?.members.length === 3}<p>With two machines, saving needs both.</p>{/if}
{/snippet}

{#if asking}
	<Dialog title={asking === 'leave' ? `Let ${member.id} leave?` : `Forget ${member.id}?`} onclose={close}>
		{#if asking === 'leave'}
			<p>It moves its data to the {plural(others.length, 'other machine')}, and then stops.</p>
			{#if others.length < wanted}<p><strong>Files will have {plural(others.length, 'copy', 'copies')} instead of {wanted}.</strong></p>{/if}
			{@render leavesTwo()}
			<Details>
				{#if live.status}<p>It has {plural(live.status.storage.chunks, 'chunk')} ({bytes(live.status.storage.bytes, settings.units)}), and keeps serving until they have moved.</p>{/if}
				<p>This page then switches to another machine. After a restart, the machine joins as a new one.</p>
			</Details>
		{:else}
			<p><strong>Data that only it holds is lost,</strong> unless it returns.</p>
			{@render leavesTwo()}
			<p>It can still rejoin and read all files. If it was stolen or given away, <GuideLink page="THEFT" text="lock it out" />.</p>
			<Details><p>It loses its vote, and the other machines stop queueing copies for it. Its disk is not changed, and still has the cluster's secrets.</p></Details>
		{/if}
		{#if error}<p class="notice tone-bad" role="alert"><Icon name="warn" />{error}</p>{/if}
		{#if offersLost}
			<label class="choice"><input type="checkbox" bind:checked={isLost} />Its disks are permanently lost: give up the data that only it holds</label>
			<p class="hint">Not for a machine that is only switched off or unreachable.</p>
		{/if}
		{#snippet actions()}
			<button class="button" onclick={close}>Cancel</button>
			<button class="button danger" disabled={busy} onclick={() => void act()}>{asking === 'leave' ? 'Leave the cluster' : 'Forget it'}</button>
		{/snippet}
	</Dialog>
{/if}

<style>
	progress {
		height: 6px;
	}
</style>
