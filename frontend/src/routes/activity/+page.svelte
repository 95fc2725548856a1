<script lang="ts">
	import { untrack } from 'svelte';
	import { MediaQuery } from 'svelte/reactivity';
	import Chart from '$lib/components/Chart.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import LogLine from '$lib/components/LogLine.svelte';
	import VirtualList from '$lib/components/VirtualList.svelte';
	import { count, plural, rate } from '$lib/format/format';
	import { activity, type Topic } from '$lib/state/activity.svelte';
	import { live } from '$lib/state/live.svelte';
	import { log } from '$lib/state/log.svelte';
	import { settings } from '$lib/state/settings.svelte';

	const TOPICS: { topic: Topic; label: string }[] = [
		{ topic: 'membership', label: 'Machines' },
		{ topic: 'writes', label: 'Files' },
		{ topic: 'repair', label: 'Repair' },
		{ topic: 'scrub', label: 'Disk checks' },
		{ topic: 'conflicts', label: 'Conflicts' },
		{ topic: 'connection', label: 'Connection' }
	];
	const narrow = new MediaQuery('max-width: 760px');
	let off = $state.raw(new Set<Topic>());
	let words = $state('');
	let paused = $state.raw<number | null>(null);

	const shown = $derived.by(() => {
		const wanted = words.trim().toLowerCase();
		const lines = log.lines.filter((e) => !off.has(e.topic) && (paused === null || e.id <= paused));
		// A search also finds the single writes of a burst.
		return (wanted === '' ? log.withBursts(lines) : lines.filter((e) => e.text.toLowerCase().includes(wanted))).reverse();
	});
	// The search needs the authors of the lines that are out of sight too.
	$effect(() => {
		if (words !== '') for (const { write, burst } of activity.entries) untrack(() => log.learnCaller((write ?? burst)?.caller));
	});
	const span = $derived(activity.span(live.now));
	const waiting = $derived(paused === null ? 0 : activity.entries.filter((e) => e.id > (paused ?? 0)).length);

	const names = (ids: string[]) => (ids.length > 3 ? plural(ids.length, 'machine') : ids.join(', '));

	function toggle(topic: Topic) {
		const next = new Set(off);
		if (!next.delete(topic)) next.add(topic);
		off = next;
	}
</script>

<svelte:head><title>Activity · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top"><h1>Activity</h1><GuideLink page="OPERATIONS" section="check-the-cluster" text="Help" /></header>
	<p class="muted">
		What happened in the last hour.
		{#if activity.silent.length}<span class="break">What {names(activity.silent)} saw is missing: {activity.silent.length === 1 ? 'it does' : 'they do'} not answer.</span>{/if}
	</p>

	<section class="card" aria-label="Log">
		<header class="tools">
			<h2>Log</h2>
			<label class="search"><span class="hidden">Search the log</span><input class="input" type="search" placeholder="Search" bind:value={words} /></label>
			<button class="button small" aria-pressed={paused !== null} onclick={() => (paused = paused === null ? Math.max(0, ...activity.entries.map(({ id }) => id)) : null)}>
				<Icon name={paused === null ? 'pause' : 'play'} size={15} />{paused === null ? 'Hold' : `Go on${waiting ? ` (${count(waiting)} new)` : ''}`}
			</button>
			<button class="button small" onclick={() => activity.clear()}>Clear</button>
		</header>
		<div class="filters" role="group" aria-label="What to show">
			{#each TOPICS as { topic, label } (topic)}
				<button class="chip" aria-pressed={!off.has(topic)} onclick={() => toggle(topic)}
					><Icon name={off.has(topic) ? 'minus' : 'check'} size={14} />{label}</button
				>
			{/each}
		</div>
		{#if shown.length}
			<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
			<div class="log" tabindex="0" role="region" aria-label="Log entries, newest first" data-testid="log">
				<VirtualList items={shown} height={narrow.current ? 64 : 36} key={(e) => e.id} role="list" label="Log" within>
					{#snippet row(entry)}
						<div role="listitem" class="entry" data-topic={entry.topic}><LogLine {entry} now={live.now} exact /></div>
					{/snippet}
				</VirtualList>
			</div>
		{:else}
			<div class="empty"><Icon name="activity" size={30} /><strong>Nothing to show</strong><p>Changes to files and machines appear here as they happen.</p></div>
		{/if}
	</section>

	<div class="grid charts">
		<section class="card body" aria-label="Traffic">
			<Chart
				title="Traffic of this machine"
				now={live.now}
				{span}
				base={1024}
				format={(v) => rate(v, settings.units)}
				lines={[
					{ label: 'in', samples: activity.series('received'), tone: 'accent' },
					{ label: 'out', samples: activity.series('sent'), tone: 'good' }
				]}
			/>
		</section>
		<section class="card body" aria-label="Copies to deliver">
			<Chart title="Copies to deliver" now={live.now} {span} format={count} lines={[{ label: 'waiting', samples: activity.series('queue'), tone: 'accent' }]} />
		</section>
		<section class="card body" aria-label="Pieces short of a copy">
			<Chart
				title="Pieces short of a copy"
				now={live.now}
				{span}
				format={count}
				lines={[
					{ label: 'lacking', samples: activity.series('under'), tone: 'warn' },
					{ label: 'moving', samples: activity.series('moving'), tone: 'accent' }
				]}
			/>
		</section>
	</div>
</div>

<style>
	.charts {
		grid-template-columns: repeat(2, minmax(0, 1fr));
	}
	.charts > :first-child {
		grid-column: 1 / -1;
	}
	.charts > section {
		padding: 14px 18px;
	}
	.tools {
		flex-wrap: wrap;
	}
	.search {
		width: min(220px, 40vw);
	}
	.filters {
		display: flex;
		flex-wrap: wrap;
		gap: 6px;
		padding: 10px 16px;
		border-bottom: 1px solid var(--line);
	}
	.chip {
		display: inline-flex;
		align-items: center;
		gap: 5px;
		min-height: 28px;
		padding: 0 11px 0 8px;
		border: 1px solid var(--line-strong);
		border-radius: 99px;
		background: none;
		color: var(--muted);
		font-size: 0.93rem;
		cursor: pointer;
	}
	.chip[aria-pressed='true'] {
		background: var(--accent-soft);
		border-color: transparent;
		color: var(--accent);
	}
	.log {
		max-height: 520px;
		overflow-y: auto;
	}
	.log:focus-visible {
		outline-offset: -2px;
	}
	.entry {
		height: 36px;
		padding: 7px 16px 0;
		border-bottom: 1px solid var(--line);
	}
	.entry :global(.said) {
		overflow: hidden;
		text-overflow: ellipsis;
		white-space: nowrap;
	}
	@media (max-width: 760px) {
		.entry {
			display: grid;
			align-content: center;
			height: 64px;
			padding: 0 12px;
			font-size: 0.93rem;
			line-height: 1.35;
		}
		.entry :global(.said) {
			max-height: calc(3 * 1.35em);
			white-space: normal;
		}
	}
	@media (max-width: 520px) {
		.search {
			order: 1;
			flex: 1 1 100%;
		}
		.tools {
			padding-bottom: 10px !important;
		}
	}
	@media (max-width: 1000px) {
		.charts {
			grid-template-columns: minmax(0, 1fr);
		}
	}
</style>
