<!-- Every problem, with its severity, its start and its remedy. One of severity `ok` is a note. -->
<script lang="ts">
	import type { HealthProblem } from '$lib/api';
	import { dateTime, duration } from '$lib/format/format';
	import { HEALTH_STYLES } from '$lib/format/health';
	import { live } from '$lib/state/live.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Icon from '../Icon.svelte';
	import NodeText from '../NodeText.svelte';

	const { problems }: { problems: HealthProblem[] } = $props();

	const age = (since: string) => duration(Math.max(0, live.now - Date.parse(since)) / 1000);
</script>

<ul aria-label="Problems">
	{#each problems as { kind, severity, since, text, remedy }, i (i)}
		<li data-problem={kind}>
			{#if severity === 'ok'}
				<span class="badge tone-plain"><Icon name="info" size={14} />Note</span>
			{:else}
				{@const { word, tone, icon } = HEALTH_STYLES[severity]}
				<span class="badge tone-{tone}"><Icon name={icon} size={14} />{word}</span>
			{/if}
			<div class="break">
				<p><NodeText {text} /></p>
				{#if remedy}<p><strong>What to do:</strong> <NodeText text={remedy} /> <GuideLink problem={kind} /></p>{/if}
				{#if severity !== 'ok'}<p class="hint">Since <time datetime={since}>{dateTime(since)}</time> ({age(since)})</p>{/if}
			</div>
		</li>
	{/each}
</ul>

<style>
	ul {
		display: grid;
		grid-template-columns: max-content minmax(0, 1fr);
		gap: 12px;
		max-width: 1000px;
	}
	li {
		display: grid;
		grid-column: 1 / -1;
		grid-template-columns: subgrid;
		align-items: start;
		justify-items: start;
		row-gap: 4px;
	}
	strong {
		font-weight: 560;
	}
	@media (max-width: 760px) {
		ul {
			grid-template-columns: minmax(0, 1fr);
		}
	}
</style>
