<!-- The node's answers to the owner's three questions. Without a current answer, it claims nothing. -->
<script lang="ts">
	import type { SummaryTone } from '$lib/api';
	import { bytes } from '$lib/format/format';
	import { SUMMARY_STYLES } from '$lib/format/health';
	import { explain } from '$lib/state/explain';
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Icon from '../Icon.svelte';
	import NodeText from '../NodeText.svelte';
	import MachineList from './MachineList.svelte';
	import ProblemList from './ProblemList.svelte';

	const otherProblems = $derived(live.summary?.other_problems.flatMap((index) => live.health?.problems?.[index] ?? []) ?? []);
</script>

{#snippet answer(question: string, { tone, text }: { tone: SummaryTone; text: string })}
	{@const style = SUMMARY_STYLES[tone]}
	<h3 class="row tone-{style.tone}"><span class="sign"><Icon name={style.icon} size={16} /></span>{question}</h3>
	<p class="break"><NodeText {text} /></p>
{/snippet}

{#if live.link === 'lost' || live.summaryError}
	<div class="card empty">
		<Icon name="warn" size={32} /><strong>The state of your files is not known</strong>
		<p class="break">{live.link === 'lost' ? `${live.me ?? 'This machine'} does not answer.` : explain(live.summaryError)}</p>
	</div>
{:else if live.summary}
	{@const { tone, headline, files, saving, room } = live.summary}
	<section class="card" aria-label="Summary" data-tone={tone}>
		<div class="row headline tone-{SUMMARY_STYLES[tone].tone}">
			<span class="sign"><Icon name={SUMMARY_STYLES[tone].icon} size={26} /></span>
			<h2 aria-live="polite" data-testid="headline">{headline}</h2>
		</div>
		<div class="answers">
			<div data-answer="files">{@render answer('Are my files safe?', files)}</div>
			<div data-answer="saving">{@render answer('Can we work?', saving)}</div>
			<div data-answer="room">
				{@render answer('How much room is left?', room)}
				{#if typeof room.used_bytes === 'number'}
					<progress class="thick" aria-label="Used room" max={room.used_bytes + (room.free_bytes ?? 0) || 1} value={room.used_bytes}></progress>
					<p class="hint">{bytes(room.used_bytes, settings.units)} used by files and their history</p>
				{/if}
			</div>
		</div>
		{#if otherProblems.length > 0}<div class="body"><ProblemList problems={otherProblems} /></div>{/if}
		<div class="body"><MachineList /></div>
	</section>
{:else}
	<p class="empty">Loading…</p>
{/if}

<style>
	.headline {
		gap: 14px;
		padding: 22px 20px;
		background: var(--tone-soft);
	}
	h2 {
		font-size: clamp(1.25rem, 4vw, 1.64rem);
		letter-spacing: -0.02em;
		line-height: 1.25;
	}
	h3 {
		gap: 8px;
		font-size: 1.07rem;
	}
	.sign {
		padding: 4px;
		border-radius: 50%;
		background: var(--tone-soft);
		color: var(--tone);
	}
	.headline .sign {
		padding: 10px;
		background: var(--surface);
	}
	.answers {
		display: flex;
		flex-wrap: wrap;
		gap: 1px;
		background: var(--line);
	}
	.answers > div {
		display: grid;
		flex: 1 1 240px;
		align-content: start;
		gap: 6px;
		padding: 18px 20px;
		background: var(--surface);
	}
	.card > .body {
		padding: 14px 20px;
		border-top: 1px solid var(--line);
	}
</style>
