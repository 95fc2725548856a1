<script lang="ts">
	import { onMount } from 'svelte';
	import { ago, clock, dateTime } from '$lib/format/format';
	import { fileHref, folderHref, isFolder, visible } from '$lib/format/names';
	import type { Line } from '$lib/format/log';
	import { log } from '$lib/state/log.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import Sentence from './Sentence.svelte';

	const { entry, now, exact = false }: { entry: Line; now: number; exact?: boolean } = $props();
	const ICONS: Record<Line['topic'], IconName> = {
		membership: 'node',
		writes: 'file',
		repair: 'copy',
		scrub: 'search',
		conflicts: 'conflict',
		connection: 'link'
	};

	onMount(() => log.complete(entry));
</script>

{#snippet text()}<Sentence text={visible(entry.text)} names={entry.names.map(visible)} />{/snippet}

<span class="line tone-{entry.tone}">
	<span class="sign"><Icon name={ICONS[entry.topic]} size={16} /></span>
	<span class="said break">
		{#if entry.name !== undefined}<a href={isFolder(entry.name) ? folderHref(entry.name) : fileHref(entry.name)}>{@render text()}</a>
		{:else if entry.node !== undefined}<a href="/nodes/{encodeURIComponent(entry.node)}">{@render text()}</a>
		{:else}{@render text()}{/if}
	</span>
	<time class="muted number" datetime={new Date(entry.at).toISOString()} title={dateTime(entry.at)}>
		{exact ? clock(entry.at) : ago(entry.at, now)}
	</time>
</span>

<style>
	.line {
		display: flex;
		gap: 10px;
		align-items: baseline;
	}
	.sign {
		color: var(--tone);
		transform: translateY(3px);
	}
	.said {
		flex: 1;
		min-width: 0;
	}
	a {
		color: inherit;
	}
	time {
		font-size: 0.93rem;
		white-space: nowrap;
	}
</style>
