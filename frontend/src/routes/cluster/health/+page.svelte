<!-- What the summary follows from: every problem, and the work on chunks. -->
<script lang="ts">
	import Chart from '$lib/components/Chart.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import ProblemList from '$lib/components/health/ProblemList.svelte';
	import Icon, { type IconName } from '$lib/components/Icon.svelte';
	import LogLine from '$lib/components/LogLine.svelte';
	import Ring from '$lib/components/Ring.svelte';
	import { bytes, count, duration, percent, plural, rate } from '$lib/format/format';
	import { HEALTH_STYLES, problemsText } from '$lib/format/health';
	import { historyHref } from '$lib/format/history';
	import { marginText, schemeOf } from '$lib/format/shards';
	import { activity } from '$lib/state/activity.svelte';
	import { live } from '$lib/state/live.svelte';
	import { log } from '$lib/state/log.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';

	const unit = $derived(settings.units);
	const space = $derived(live.cluster?.space);
	const coded = $derived(schemeOf(live.health?.redundancy) !== null);
	const recent = $derived(
		log
			.withBursts(log.lines.filter((e) => !e.fine))
			.slice(-7)
			.reverse()
	);

	/** What members wait for, the same for many of them told once; who is soonest says when. */
	function waits(health: typeof live.health): { what: string; nodes: string[]; secs: number | null }[] {
		const found: Record<string, { what: string; nodes: string[]; secs: number | null }> = {};
		for (const node of health?.nodes ?? []) {
			for (const { what, until_secs } of node.waiting ?? []) {
				const same = (found[what] ??= { what, nodes: [], secs: null });
				if (!same.nodes.includes(node.node)) same.nodes.push(node.node);
				if (until_secs !== null && until_secs !== undefined) same.secs = Math.min(same.secs ?? Infinity, until_secs);
			}
		}
		return Object.values(found).slice(0, 4);
	}

	/** What goes on, in sentences. */
	const doing = $derived.by(() => {
		const said: { icon: IconName; text: string }[] = [];
		const h = live.health;
		if (h && h.moving > 0) said.push({ icon: 'arrow', text: `${plural(h.moving, 'chunk')} (${bytes(h.moving_bytes, unit)}) moving to their owners` });
		if (h && h.under_replicated > 0) {
			const speed = h.repair?.copies_per_second ? `: ${count(h.repair.copies_per_second)} copies made a second` : '';
			const left = h.repair_secs_left ? `, ${duration(h.repair_secs_left)} left` : '';
			said.push({ icon: 'copy', text: `${plural(h.under_replicated, 'chunk')} with fewer ${coded ? 'shards or copies' : 'copies'} than wanted${speed}${left}` });
		}
		if (h && h.single_copy > 0) said.push({ icon: 'warn', text: `${plural(h.single_copy, 'chunk')} ${coded ? 'with no shard or copy to spare' : 'with a single known copy'}` });
		if (h && h.missing > 0) said.push({ icon: 'cross', text: `${plural(h.missing, 'chunk')} ${coded ? 'with too few shards and no copy' : 'without any known copy'}` });
		if (h?.unconverted) said.push({ icon: 'arrow', text: `${bytes(h.unconverted_bytes ?? 0, unit)} to convert to ${h.redundancy}` });
		const queue = h?.queue_depth ?? live.status?.queue.depth ?? 0;
		if (queue > 0) said.push({ icon: 'wait', text: `${plural(queue, 'copy', 'copies')} queued for machines that were away` });
		const scrubs = (h?.nodes ?? []).flatMap((n) => (n.scrub?.running ? [{ node: n.node, progress: n.scrub.progress ?? 0 }] : []));
		if (scrubs.length) {
			const mean = scrubs.reduce((sum, s) => sum + s.progress, 0) / scrubs.length;
			const who = scrubs.length === 1 ? `${scrubs[0]?.node} is scrubbing its disk` : `${count(scrubs.length)} machines are scrubbing their disks`;
			said.push({ icon: 'search', text: `${who}: ${percent(mean)}` });
		}
		for (const wait of waits(h)) {
			const who = wait.nodes.length === 1 ? `${wait.nodes[0]} waits` : `${count(wait.nodes.length)} machines wait`;
			said.push({ icon: 'wait', text: `${who} for ${wait.what}${wait.secs ? ` (${duration(wait.secs)})` : ''}` });
		}
		const transfers = live.status?.transfers ?? 0;
		if (transfers > 0) said.push({ icon: 'arrow', text: `${plural(transfers, 'transfer')} between machines in progress` });
		return said.slice(0, 8);
	});
</script>

<svelte:head><title>Health · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<div>
			<nav aria-label="Place"><a href="/cluster">Cluster</a></nav>
			<h1>Health</h1>
		</div>
		<GuideLink page="TROUBLESHOOTING" section="health-is-not-ok" text="Help" />
	</header>

	{#if live.health}
		{@const { word, tone, icon } = HEALTH_STYLES[live.health.status]}
		{@const problems = live.health.problems ?? []}
		{@const faults = problems.filter(({ severity }) => severity !== 'ok').length}
		<section class="card verdict tone-{tone}" aria-label="Health">
			<span class="sign"><Icon name={icon} size={26} /></span>
			<div class="words">
				<p class="word" data-testid="health-word">{word}</p>
				<p class="muted">{problemsText(faults, live.summary)}</p>
				{#if coded}<p class="muted" data-testid="coding">Erasure coding {live.health?.redundancy}. Margin: {marginText(live.health?.margin)}.</p>{/if}
			</div>
			<a class="ring" href="/cluster"><Ring members={live.members} small /></a>
			{#if problems.length}<div class="why"><ProblemList {problems} /></div>{/if}
		</section>

		<dl class="tiles">
			<div class="card tile">
				<dt>Machines</dt>
				<dd>{live.alive.length} <span class="muted">of {live.members.filter((m) => m.status !== 'left').length} running</span></dd>
			</div>
			<div class="card tile">
				<dt>Files</dt>
				<dd>
					{count(live.status?.files ?? 0)}
					{#if live.health?.history && session.seesHistory}
						<a class="history" href={historyHref('')}>History: {bytes(live.health.history.unique_bytes ?? live.health.history.bytes, unit)}</a>
					{/if}
				</dd>
			</div>
			<div class="card tile">
				<dt>Space for files</dt>
				<dd>
					{#if space}
						{@const usable = space.used + space.free}
						{bytes(space.free, unit)}
						<span class="muted">free of {bytes(usable, unit)}</span>
						<div class="bar" aria-hidden="true"><span style:width="{usable > 0 ? (space.used / usable) * 100 : 0}%"></span></div>
					{:else}
						–
					{/if}
				</dd>
			</div>
			<div class="card tile">
				<dt>Through this machine now</dt>
				<dd class="flow">
					<span><Icon name="upload" size={15} /><span class="hidden">in </span>{live.received === null ? '–' : rate(live.received, unit)}</span>
					<span><Icon name="download" size={15} /><span class="hidden">out </span>{live.sent === null ? '–' : rate(live.sent, unit)}</span>
				</dd>
			</div>
		</dl>

		<div class="grid two">
			<section class="card">
				<header><h2>Background work</h2>{#if session.operates}<a href={OWNER_PAGES.tasks}>All tasks</a>{/if}</header>
				<div class="body">
					{#if doing.length}
						<ul class="doing">
							{#each doing as item (item.text)}<li class="row"><Icon name={item.icon} size={16} /><span>{item.text}</span></li>{/each}
						</ul>
					{:else}
						<p class="row muted"><Icon name="check" size={16} />No background work: all replicas are in place.</p>
					{/if}
					<div class="chart">
						<Chart
							title="Throughput of this machine"
							level={3}
							now={live.now}
							span={Math.min(600_000, activity.span(live.now))}
							base={1024}
							height={112}
							format={(v) => rate(v, unit)}
							lines={[
								{ label: 'in', samples: activity.series('received'), tone: 'accent' },
								{ label: 'out', samples: activity.series('sent'), tone: 'good' }
							]}
						/>
					</div>
				</div>
			</section>
			<section class="card">
				<header><h2>Just now</h2><a href="/activity">All activity</a></header>
				<div class="body">
					{#if recent.length}
						<ul class="log">
							{#each recent as entry (entry.id)}<li><LogLine {entry} now={live.now} /></li>{/each}
						</ul>
					{:else}
						<p class="muted">Nothing has happened in the last hour.</p>
					{/if}
				</div>
			</section>
		</div>
	{:else if live.link === 'lost' || live.summaryError}
		<div class="empty"><Icon name="warn" size={32} /><strong>This machine does not answer</strong></div>
	{:else}
		<div class="empty"><p>Loading…</p></div>
	{/if}
</div>

<style>
	.verdict {
		display: flex;
		flex-wrap: wrap;
		align-items: center;
		gap: 14px 20px;
		padding: 18px 24px 18px 22px;
		border-left: 4px solid var(--tone);
	}
	.sign {
		display: grid;
		place-items: center;
		flex: none;
		width: 52px;
		height: 52px;
		border-radius: 50%;
		background: var(--tone-soft);
		color: var(--tone);
	}
	.words {
		flex: 1;
		min-width: 0;
	}
	.word {
		font-size: 1.5rem;
		font-weight: 640;
		letter-spacing: -0.02em;
		line-height: 1.3;
	}
	.why {
		width: 100%;
		padding-top: 14px;
		border-top: 1px solid var(--line);
	}
	.ring {
		flex: none;
		width: 108px;
	}
	.tiles {
		display: grid;
		grid-template-columns: repeat(4, minmax(0, 1fr));
		gap: var(--gap);
	}
	.tile {
		padding: 14px 18px 16px;
	}
	.tile dt {
		color: var(--muted);
		font-size: 0.93rem;
	}
	.tile dd {
		margin-top: 3px;
		font-size: 1.36rem;
		font-weight: 600;
		letter-spacing: -0.015em;
		font-variant-numeric: tabular-nums;
	}
	.history {
		display: block;
		width: fit-content;
		line-height: 24px;
	}
	.history,
	.tile dd .muted {
		white-space: nowrap;
		font-size: 0.93rem;
		font-weight: 400;
		letter-spacing: 0;
	}
	.flow {
		display: flex;
		flex-wrap: wrap;
		gap: 0 18px;
		font-size: 1.07rem !important;
	}
	.flow > span {
		display: inline-flex;
		align-items: center;
		gap: 6px;
		min-height: 30px;
	}
	.bar {
		height: 5px;
		margin-top: 7px;
		border-radius: 4px;
		background: var(--line);
		overflow: hidden;
	}
	.bar span {
		display: block;
		height: 100%;
		min-width: 2px;
		border-radius: 4px;
		background: var(--accent);
	}
	.two {
		grid-template-columns: minmax(0, 1.15fr) minmax(0, 1fr);
		align-items: start;
	}
	.doing,
	.log {
		display: grid;
		gap: 9px;
	}
	.doing :global(svg) {
		color: var(--muted);
	}
	.chart {
		margin-top: 18px;
		padding-top: 16px;
		border-top: 1px solid var(--line);
	}
	@media (max-width: 1000px) {
		.tiles {
			grid-template-columns: repeat(2, minmax(0, 1fr));
		}
		.two {
			grid-template-columns: minmax(0, 1fr);
		}
	}
	@media (max-width: 760px) {
		.verdict {
			gap: 14px;
			padding: 14px;
		}
		.ring {
			width: 76px;
		}
		.sign {
			display: none;
		}
		.tile {
			padding: 12px 14px;
		}
	}
</style>
