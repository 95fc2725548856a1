<!-- Opens a folder as it was at a time of the user's choice. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import { dateTime, localIso } from '$lib/format/format';
	import { DAY_SECS, minute, pastHref } from '$lib/format/history';
	import { live } from '$lib/state/live.svelte';

	/** `reach` is the earliest time that can be shown, in milliseconds. */
	const { prefix, reach }: { prefix: string; reach: number } = $props();

	const SHORTCUTS: [label: string, seconds: number][] = [
		['10 minutes ago', 600],
		['An hour ago', 3_600],
		['A day ago', DAY_SECS],
		['3 days ago', 3 * DAY_SECS],
		['A week ago', 7 * DAY_SECS],
		['30 days ago', 30 * DAY_SECS]
	];
	/** The reach moves on with the clock, so a time right at it would be refused a moment later. */
	const MARGIN_MS = 60_000;

	const opened = live.now;
	const shortcuts = $derived(SHORTCUTS.filter(([, seconds]) => opened - seconds * 1000 >= reach + MARGIN_MS));
	/** A local time, as the input has it. */
	let typed = $state(localIso(opened));
	let error = $state<string | null>(null);

	const show = (time: number) => void goto(pastHref(prefix, new Date(time).toISOString()));

	function submit(event: SubmitEvent) {
		event.preventDefault();
		const time = Date.parse(typed);
		if (time < reach) error = `Choose a time after ${dateTime(reach)}.`;
		else if (time <= live.now + 1_000) show(time);
		else error = 'Choose a time in the past.';
	}
</script>

<section class="card" aria-label="Go back in time">
	<header><h2>Go back in time</h2></header>
	<form class="body grid" onsubmit={submit}>
		<p class="muted">See the files as they were, and restore one of them or the whole folder. History reaches back to <span class="number">{minute(reach)}</span>.</p>
		{#if shortcuts.length > 0}
			<div class="row wrap">
				{#each shortcuts as [label, seconds] (label)}<button type="button" class="button" onclick={() => show(live.now - seconds * 1000)}>{label}</button>{/each}
			</div>
		{/if}
		<div class="row wrap exact">
			<label class="field"><span>Date and time</span><input class="input" type="datetime-local" step="1" required bind:value={typed} oninput={() => (error = null)} /></label>
			<button class="button primary">Show</button>
		</div>
		{#if error}<p class="error" role="alert">{error}</p>{/if}
	</form>
</section>

<style>
	.exact {
		align-items: end;
	}
</style>
