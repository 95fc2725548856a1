<script lang="ts">
	import { goto } from '$app/navigation';
	import { page } from '$app/state';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import InviteDialog from '$lib/components/InviteDialog.svelte';
	import LinkTable from '$lib/components/LinkTable.svelte';
	import Ring from '$lib/components/Ring.svelte';
	import StatusBadge from '$lib/components/StatusBadge.svelte';
	import VirtualList from '$lib/components/VirtualList.svelte';
	import { ago, bytes, count, percent, plural } from '$lib/format/format';
	import { memberStyle } from '$lib/format/health';
	import { memberAddress } from '$lib/format/network';
	import { voters, writeMajority } from '$lib/format/roster';
	import { marginText, schemeOf } from '$lib/format/shards';
	import { live } from '$lib/state/live.svelte';
	import { dropQuery } from '$lib/state/query';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import type { Member } from '$lib/api';

	/** The most links that are listed; the filter finds the others. */
	const MAX_LINKS = 20;

	let filter = $state('');
	let inviting = $state(session.operates && page.url.searchParams.has('add'));
	const stateOf = (member: Member) => memberStyle(member, live.machines).word;
	/** For each state, its first machine and the number of machines. */
	const byState = $derived.by(() => {
		const states = live.members.map(stateOf);
		const firsts = live.members.filter((member, index) => states.indexOf(stateOf(member)) === index);
		return firsts.map((member) => ({ member, total: states.filter((state) => state === stateOf(member)).length }));
	});
	const shown = $derived(live.members.filter((m) => m.id.includes(filter.trim().toLowerCase()) || stateOf(m) === filter.trim().toLowerCase()));
	const linked = $derived(shown.filter((m) => m.id !== live.me && m.status !== 'left').slice(0, MAX_LINKS));
	const health = $derived(new Map((live.health?.nodes ?? []).map((n) => [n.node, n])));
	const href = (id: string) => `/nodes/${encodeURIComponent(id)}`;
	const votes = $derived(new Set(live.cluster?.roster?.members ?? []));
	const scheme = $derived(schemeOf(live.cluster?.roster?.redundancy));
	const zones = $derived(new Set(live.members.map((m) => m.zone ?? '')).size > 1);

	function closeInvitation(): void {
		inviting = false;
		dropQuery('add');
	}
</script>

<svelte:head><title>Cluster · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>Cluster</h1>
		<GuideLink page="OPERATIONS" text="Help" />
		<p class="row wrap" aria-label="Machines by state">
			{#each byState as { member, total } (member.id)}<span class="row state"><StatusBadge {member} /><span class="number">{count(total)}</span></span>{/each}
		</p>
		{#if session.operates}<button class="button primary" onclick={() => (inviting = true)}><Icon name="plus" />Add a machine</button>{/if}
	</header>
	<p class="row wrap">
		<a class="button" href="/cluster/health"><Icon name="activity" />Health</a>
		{#if session.operates}
			<a class="button" href={OWNER_PAGES.redundancy}><Icon name="copy" />Redundancy</a>
			<a class="button" href={OWNER_PAGES.disks}><Icon name="node" />Disks</a>
			<a class="button" href={OWNER_PAGES.tasks}><Icon name="list" />Background tasks</a>
		{/if}
	</p>

	{#if live.cluster}
		<div class="grid two">
			<section class="card" aria-label="Ring">
				<header><h2>Ring</h2>{#if live.movements.length}<span class="badge tone-info"><Icon name="arrow" size={14} />chunks moving</span>{/if}</header>
				<div class="body">
					<Ring members={live.members} tokens={live.ring} movements={live.movements} me={live.me} onpick={(id) => void goto(href(id))} />
					<p class="hint legend">
						Outer band: each machine's share of the keys.
						{#if live.ring}Inner band: {count(live.ring.tokens.length)} tokens; point at a machine to see its own.{/if}
						Lines: chunks in transit, delayed by a few seconds for other machines.
					</p>
				</div>
			</section>

			<div class="grid">
			<section class="card members" aria-label="Machines">
				<header>
					<h2>Machines</h2>
					{#if live.members.length > 8}
						<label class="filter"><span class="hidden">Filter machines</span><input class="input" type="search" placeholder="Filter" bind:value={filter} /></label>
					{/if}
				</header>
				<div role="table" aria-label="Machines" aria-rowcount={shown.length + 1}>
					<div role="rowgroup">
						<div role="row" class="line head" aria-rowindex="1">
							<span role="columnheader">Machine</span>
							<span role="columnheader">State</span>
							<span role="columnheader" class="right">Share</span>
							<span role="columnheader" class="c-disk">Disk</span>
							<span role="columnheader" class="right c-seen">Last seen</span>
						</div>
					</div>
					<div class="rows" class:long={shown.length > 60}>
						<VirtualList items={shown} height={56} key={(m) => m.id} label="Machines" within={shown.length > 60}>
							{#snippet row(member, index)}
								{@const h = health.get(member.id)}
								<div role="row" class="line" aria-rowindex={index + 2} data-member={member.id}>
									<span role="rowheader" class="name">
										<span class="row who">
											<a class="cut" href={href(member.id)}>{member.id}</a>
											{#if h?.moving}<span class="badge tone-info sends" title="It has {plural(h.moving, 'chunk')} to send"
													><Icon name="arrow" size={12} />{count(h.moving)}<span class="hidden"> {h.moving === 1 ? 'chunk' : 'chunks'} to send</span></span
												>{/if}
										</span>
										<span class="hint cut">
											{member.id === live.me ? 'this machine' : memberAddress(member)}{zones && member.zone ? `, ${member.zone}` : ''}{votes.size && !votes.has(member.id) ? ', no vote' : ''}
										</span>
									</span>
									<span role="cell"><StatusBadge {member} /></span>
									<span role="cell" class="right number">{live.cluster?.roster?.witnesses?.includes(member.id) ? 'witness' : percent(member.share)}</span>
									<span role="cell" class="c-disk number">
										<span>{bytes(member.used, settings.units)}</span>
										<span class="bar" aria-hidden="true"><span style:width="{member.capacity ? Math.min(100, (member.used / member.capacity) * 100) : 0}%"></span></span>
									</span>
									<span role="cell" class="right muted number c-seen"
										>{member.id === live.me ? 'now' : member.last_seen ? ago(member.last_seen, live.now) : 'never'}</span
									>
								</div>
							{/snippet}
						</VirtualList>
					</div>
				</div>
			</section>
			{#if live.me && linked.length}<LinkTable me={live.me} members={linked} />{/if}
		<section class="card">
			<header><h2>Agreement</h2></header>
			<dl class="facts body">
				<dt>Roster</dt>
				<dd>
					{#if live.cluster.roster}number {live.cluster.roster.number}, {plural(live.cluster.roster.members.length, 'voting machine')}, a write needs {writeMajority(live.cluster.roster)}
						of the votes of its name's {plural(voters(live.cluster.roster), 'home replica')}{:else}not admitted yet{/if}
				</dd>
				{#if scheme}
					<dt>Erasure coding</dt>
					<dd>{live.cluster.roster?.redundancy}: {scheme.data} data and {scheme.parity} parity shards of each large chunk</dd>
				{/if}
				<dt>Copies of each {scheme ? 'small ' : ''}chunk</dt>
				<dd>{live.cluster.roster?.copies ?? live.ring?.replication_factor ?? '–'}</dd>
				{#if live.health}
					<dt>Margin</dt>
					<dd data-testid="margin">{marginText(live.health.margin)}</dd>
				{/if}
				<dt>Ring</dt>
				<dd><code>{live.cluster.ring.version}</code></dd>
				<dt>Digest of the view</dt>
				<dd><code>{live.cluster.ring.digest}</code></dd>
			</dl>
		</section>
			</div>
		</div>
	{:else}
		<div class="empty"><p>Loading…</p></div>
	{/if}
</div>

{#if inviting}<InviteDialog onclose={closeInvitation} />{/if}

<style>
	.two {
		grid-template-columns: minmax(0, 1fr) minmax(0, 1.12fr);
		align-items: start;
	}
	.state {
		gap: 6px;
	}
	.legend {
		margin-top: 10px;
		text-align: center;
	}
	.filter {
		width: 180px;
	}
	.who {
		gap: 8px;
	}
	.sends {
		gap: 3px;
		padding: 0 7px 0 5px;
	}
	.line {
		display: grid;
		grid-template-columns: minmax(0, 1.5fr) 118px 62px minmax(70px, 1fr) 92px;
		align-items: center;
		gap: 0 14px;
		height: 56px;
		padding: 0 16px;
		border-bottom: 1px solid var(--line);
	}
	.rows .line:hover {
		background: var(--hover);
	}
	.rows.long {
		max-height: 560px;
		overflow-y: auto;
	}
	.head {
		height: 36px;
		color: var(--muted);
		font-size: 0.93rem;
		font-weight: 560;
	}
	.right {
		text-align: right;
	}
	.name {
		display: grid;
		min-width: 0;
		line-height: 1.35;
	}
	.name a {
		font-weight: 560;
	}
	.c-disk {
		display: grid;
		gap: 4px;
	}
	.bar {
		display: block;
		height: 4px;
		border-radius: 3px;
		background: var(--line);
		overflow: hidden;
	}
	.bar span {
		display: block;
		height: 100%;
		min-width: 1px;
		background: var(--accent);
	}
	@media (max-width: 1100px) {
		.two {
			grid-template-columns: minmax(0, 1fr);
		}
	}
	@media (max-width: 760px) {
		.line {
			grid-template-columns: minmax(0, 1fr) 118px 58px;
			padding: 0 14px;
			gap: 0 10px;
		}
		.c-disk,
		.c-seen {
			display: none;
		}
	}
</style>
