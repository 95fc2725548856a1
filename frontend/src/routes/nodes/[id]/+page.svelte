<script lang="ts">
	import { page } from '$app/state';
	import Farewell from '$lib/components/Farewell.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import LogLine from '$lib/components/LogLine.svelte';
	import StatusBadge from '$lib/components/StatusBadge.svelte';
	import { ago, bytes, count, dateTime, duration, percent, plural, rate } from '$lib/format/format';
	import { originOf } from '$lib/state/failover.svelte';
	import { live } from '$lib/state/live.svelte';
	import { log } from '$lib/state/log.svelte';
	import { room } from '$lib/state/room';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';

	const id = $derived(page.params.id ?? '');
	const member = $derived(live.members.find((m) => m.id === id) ?? null);
	const mine = $derived(live.me === id);
	const status = $derived(mine ? live.status : null);
	const health = $derived(mine ? (live.status?.healing ?? live.health?.nodes.find((n) => n.node === id)) : live.health?.nodes.find((n) => n.node === id));
	const entries = $derived(log.lines.filter((e) => e.node === id).slice(-12).reverse());
	const owedToIt = $derived(live.status?.queue.targets.find((t) => t.node === id)?.chunks ?? 0);
	const unit = $derived(settings.units);
</script>

<svelte:head><title>{id} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div>
			<nav aria-label="Place"><a href="/cluster">Cluster</a></nav>
			<h1 class="row wrap"><span class="break">{id}</span>{#if member}<StatusBadge {member} />{/if}</h1>
		</div>
		{#if member && session.operates}
			<a class="button" href="{OWNER_PAGES.disks}?node={encodeURIComponent(id)}"><Icon name="node" />Disks</a>
			<a class="button" href="{OWNER_PAGES.tasks}?node={encodeURIComponent(id)}"><Icon name="list" />Background tasks</a>
		{/if}
		{#if member && !mine && member.status === 'alive' && member.http_port}
			<a class="button" href="{originOf(member)}/nodes/{encodeURIComponent(id)}" rel="noopener" data-sveltekit-reload><Icon name="link" />Open its own page</a>
		{/if}
	</header>

	{#if member}
		<div class="grid two">
			<div class="grid">
				<section class="card">
					<header><h2>Addresses</h2></header>
					<dl class="facts body">
						<dt>HTTP</dt>
						<dd>{#if member.http_port}<code>{member.addr}:{member.http_port}</code>{:else}only on its own machine{/if}</dd>
						<dt>Gossip</dt>
						<dd><code>{member.addr}:{member.gossip_port}</code> UDP</dd>
						<dt>Transfer</dt>
						<dd><code>{member.addr}:{member.transfer_port}</code> TCP</dd>
						<dt>Zone</dt>
						<dd>{member.zone ?? 'none'}</dd>
						<dt>Software</dt>
						<dd>{member.version}</dd>
						<dt>Last seen</dt>
						<dd>{mine ? 'this is the machine you talk to' : member.last_seen ? `${ago(member.last_seen, live.now)} (${dateTime(member.last_seen)})` : 'never'}</dd>
						<dt>Incarnation</dt>
						<dd class="number">{member.incarnation}</dd>
						{#if status}
							<dt>Up for</dt>
							<dd>{duration(status.uptime_secs)}</dd>
							<dt>Ready</dt>
							<dd>{status.ready ? 'yes' : `no: ${status.waiting_for ?? 'not said'}`}</dd>
							<dt>Clock offset</dt>
							<dd>{live.offset === null ? 'not measured yet' : Math.abs(live.offset) < 1.5 ? 'within a second of this browser' : `${duration(Math.abs(live.offset))} ${live.offset > 0 ? 'ahead of' : 'behind'} this browser`}</dd>
						{/if}
					</dl>
				</section>

				{#if health}
					<section class="card">
						<header><h2>Healing</h2></header>
						{#if !health.answered}
							<p class="body muted">It did not answer the health query.</p>
						{:else}
							<dl class="facts body">
								<dt>Under-replicated</dt>
								<dd>{count(health.under_replicated ?? 0)} chunks <span class="muted">of those it is responsible for</span></dd>
								<dt>Single copies</dt>
								<dd>{count(health.single_copy ?? 0)}</dd>
								<dt>Missing</dt>
								<dd>{count(health.missing ?? 0)}</dd>
								{#if health.unconverted}
									<dt>To convert</dt>
									<dd>{plural(health.unconverted, 'copy or shard', 'copies and shards')}, {bytes(health.unconverted_bytes ?? 0, unit)}</dd>
								{/if}
								<dt>Surplus</dt>
								<dd>{count(health.surplus ?? 0)}</dd>
								<dt>Sending</dt>
								<dd>{health.moving ? `${plural(health.moving, 'chunk')}, ${bytes(health.moving_bytes ?? 0, unit)}` : 'nothing'}</dd>
								<dt>Queue</dt>
								<dd>{health.queue_depth ? `${plural(health.queue_depth, 'copy', 'copies')}, the oldest for ${duration(health.queue_oldest_secs ?? 0)}` : 'empty'}</dd>
								<dt>Scrub</dt>
								<dd>
									{#if health.scrub?.running}running, {percent(health.scrub.progress ?? 0)}
									{:else if health.scrub?.at}ended {ago(health.scrub.at, live.now)}: {plural(health.scrub.checked ?? 0, 'chunk')}, {health.scrub.bad ?? 0} bad
									{:else}no pass has ended yet{/if}
								</dd>
								{#if health.waiting?.length}
									<dt>Waits for</dt>
									<dd><ul>{#each health.waiting as w, i (i)}<li>{w.what}{w.until_secs ? ` (${duration(w.until_secs)})` : ''}</li>{/each}</ul></dd>
								{/if}
							</dl>
						{/if}
					</section>
				{/if}
			</div>
			<div class="grid">
				<section class="card">
					<header><h2>Storage</h2></header>
					<dl class="facts body">
						<dt>Share of the ring</dt>
						<dd>{percent(member.share)}</dd>
						<dt>Used</dt>
						<dd>{bytes(member.used, unit)} of {bytes(room(member, status), unit)} {mine ? 'that it can hold' : 'offered'}</dd>
						{#if status}
							<dt>Chunks</dt>
							<dd>{count(status.storage.chunks)} in {bytes(status.storage.bytes, unit)}</dd>
							<dt>Free on its {health?.disks?.length ? 'disks' : 'disk'}</dt>
							<dd>{bytes(status.storage.free, unit)}, {bytes(status.storage.reserve, unit)} kept in reserve</dd>
							<dt>Names</dt>
							<dd>{count(status.files)}</dd>
							<dt>Transfers now</dt>
							<dd>{status.transfers}</dd>
							<dt>Queued for other machines</dt>
							<dd>
								{#if status.queue.depth === 0}nothing{:else}{plural(status.queue.depth, 'copy', 'copies')}, the oldest for {duration(status.queue.oldest_secs ?? 0)}:
									{status.queue.targets.map((t) => `${t.chunks} to ${t.node}`).join(', ')}{/if}
							</dd>
							<dt>Background traffic</dt>
							<!-- In the unit in which the cap is set. -->
							<dd>{rate(status.bandwidth.used_bytes_per_second, 'decimal')} of at most {rate(status.bandwidth.cap_bytes_per_second, 'decimal')}</dd>
						{:else}
							<dt>Queued for it on this machine</dt>
							<dd>{owedToIt ? plural(owedToIt, 'copy', 'copies') : 'nothing'}</dd>
						{/if}
					</dl>
				</section>

				{#if health?.disks?.length}
					<section class="card">
						<header><h2>Disks</h2></header>
						<ul class="body log">
							{#each health.disks as disk, i (i)}
								<li>
									<code class="break">{disk.path}</code>
									{#if disk.state !== 'ok'}<strong>{disk.state}</strong>{/if}
									{#if disk.size}<p>{plural(disk.chunks, 'chunk')} in {bytes(disk.bytes, unit)}; {bytes(disk.free, unit)} of {bytes(disk.size, unit)} free</p>{/if}
									{#if disk.detail}<p class="muted">{disk.detail}</p>{/if}
									{#if disk.warning}<p class="muted">{disk.warning}</p>{/if}
								</li>
							{/each}
						</ul>
					</section>
				{/if}

				{#if session.may('admin', '')}<Farewell {member} {mine} {health} />{/if}

				<section class="card">
					<header><h2>Lately</h2></header>
					<div class="body">
						{#if entries.length}
							<ul class="log">{#each entries as entry (entry.id)}<li><LogLine {entry} now={live.now} /></li>{/each}</ul>
						{:else}<p class="muted">Nothing in the last hour.</p>{/if}
					</div>
				</section>
			</div>
		</div>
		{#if !mine && member.status === 'alive' && !health}
			<p class="hint">Open the machine's own page to see its uptime, queue and disk.</p>
		{/if}
	{:else if live.cluster}
		<div class="card empty"><Icon name="search" size={32} /><strong>No machine of this name is known</strong><a class="button" href="/cluster">All machines</a></div>
	{:else}
		<div class="empty"><p>Loading…</p></div>
	{/if}
</div>

<style>
	.two {
		grid-template-columns: repeat(2, minmax(0, 1fr));
		align-items: start;
	}
	.log {
		display: grid;
		gap: 9px;
	}
	@media (max-width: 1000px) {
		.two {
			grid-template-columns: minmax(0, 1fr);
		}
	}
</style>
