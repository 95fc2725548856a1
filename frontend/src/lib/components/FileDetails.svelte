<!-- What an operator wants to know about a file: its identifiers, and where each of its chunks is. -->
<script lang="ts">
	import { api, type Located, type Stat, type VersionInfo } from '$lib/api';
	import { ago, bytes, dateTime, plural } from '$lib/format/format';
	import { getCommand } from '$lib/format/names';
	import { copiesWanted } from '$lib/format/roster';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import ChunkMap from './ChunkMap.svelte';
	import Copy from './Copy.svelte';

	interface Props {
		stat: Stat;
		head: VersionInfo;
		/** Rises whenever the file's chunks may have moved. */
		changes: number;
	}
	const { stat, head, changes }: Props = $props();

	/** Locating asks every member about every chunk, so it is skipped for larger files. */
	const MAX_LOCATED_CHUNKS = 2_000;

	const name = $derived(stat.name);
	const locatable = $derived(head.chunks <= MAX_LOCATED_CHUNKS && live.link !== 'barred');
	let located = $state.raw<Located | null>(null);
	let down = $state('');

	$effect(() => {
		void changes;
		if (!locatable) return;
		let isLatest = true;
		void api
			.locate(name, down || undefined)
			.catch(() => null)
			.then((found) => {
				if (isLatest) located = found;
			});
		return () => (isLatest = false);
	});
</script>

{#snippet copyable(term: string, text: string, label: string)}
	<dt>{term}</dt>
	<dd class="id"><code>{text}</code><Copy {text} {label} /></dd>
{/snippet}

<div class="grid">
	<section class="card">
		<header><h2>About</h2></header>
		<dl class="facts body">
			<dt>Size</dt>
			<dd>{bytes(head.size, settings.units)} <span class="muted">in {plural(head.chunks, 'chunk')}</span></dd>
			<dt>Type</dt>
			<dd>{head.content_type ?? 'not given'}</dd>
			<dt>Stored</dt>
			<dd>{dateTime(head.created_at)} <span class="muted">({ago(head.created_at, live.now)})</span></dd>
			{@render copyable('CID', head.cid, 'Copy the CID')}
			{@render copyable('Version', head.version, 'Copy the version')}
			{@render copyable('URL', session.publicOrigin + api.filePath(name), 'Copy the URL')}
			{@render copyable('Shell', getCommand(name), 'Copy the command')}
		</dl>
	</section>
	{#if live.link !== 'barred'}
		<section class="card">
			<header><h2>Chunk placement</h2></header>
			<div class="body">
				<ChunkMap
					chunks={stat.chunks}
					leaves={head.chunks}
					members={live.members}
					wanted={live.cluster ? copiesWanted(live.cluster) : 1}
					me={live.me}
					now={live.now}
					{located}
					{down}
					ondown={(node) => (down = node)}
				/>
			</div>
		</section>
	{/if}
</div>

<style>
	.id {
		display: flex;
		align-items: flex-start;
		gap: 6px;
	}
	.id :global(button) {
		margin: -3px 0;
	}
</style>
