<!--
	The ring: who is here, how much of it is whose, and chunks as they move.

	The outer band has a piece for each member by its share; the inner one is the weave of all tokens, as
	fine as a picture can be. The middle is free for movements.
-->
<script lang="ts">
	import type { Member, Ring as Tokens } from '$lib/api';
	import { percent } from '$lib/format/format';
	import { memberStyle } from '$lib/format/health';
	import { bandPath, chord, sector, slots, tags, weave } from '$lib/ring/geometry';
	import { live, type Movement } from '$lib/state/live.svelte';

	interface Props {
		members: Member[];
		tokens?: Tokens | null;
		movements?: Movement[];
		me?: string | null;
		small?: boolean;
		onpick?: (id: string) => void;
	}
	const { members, tokens = null, movements = [], me = null, small = false, onpick }: Props = $props();

	const OUTER = 150;
	const BAND = 20;
	const INNER = OUTER - BAND - 5;
	/** Half the height of the picture. */
	const REACH = 192;
	/** More labels than this would lie on each other. */
	const MOST_LABELS = 24;

	let picked = $state<string | null>(null);
	const pieces = $derived(slots(members, (m) => m.share, 0.006));
	const places = $derived(new Map(pieces.map((p) => [p.item.id, p.middle])));
	const woven = $derived(tokens ? weave(tokens.tokens) : null);
	const shown = $derived(picked && places.has(picked) ? picked : null);
	const shownMember = $derived(members.find((m) => m.id === shown));
	const alive = $derived(members.filter((m) => m.status === 'alive').length);
	const present = $derived(members.filter((m) => m.status !== 'left').length);
	const labels = $derived(
		small ? [] : members.length <= MOST_LABELS ? pieces : pieces.filter((p) => p.item.status !== 'alive' || p.item.id === shown).slice(0, MOST_LABELS)
	);
	/** Two lines each, or one where there are many on a side. */
	const tall = $derived([labels.filter((p) => p.middle < 0.5), labels.filter((p) => p.middle >= 0.5)].every((side) => side.length < 11));
	const spots = $derived(tags(labels.map((p) => p.middle), OUTER + 10, tall ? 30 : 15, REACH));
	const flights = $derived(
		movements.flatMap((m) => {
			const [from, to] = [places.get(m.from), places.get(m.to)];
			return from === undefined || to === undefined || from === to ? [] : [{ id: m.id, path: chord(from, to, INNER - 12) }];
		})
	);
	const summary = $derived(
		`Ring of ${members.length} machines: ${members
			.slice(0, 40)
			.map((m) => `${m.id} ${memberStyle(m, live.machines).word} with ${percent(m.share)}`)
			.join(', ')}${members.length > 40 ? ' and more' : ''}`
	);
</script>

<figure class:small>
	<svg viewBox={small ? '-156 -156 312 312' : `-216 ${-REACH} 432 ${2 * REACH}`} role="img" aria-label={summary}>
		{#each pieces as { item, from, to } (item.id)}
			<!-- The table beside the picture has the same links for keys and screen readers. -->
			<!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_static_element_interactions -->
			<path
				class="piece tone-{memberStyle(item, live.machines).tone}"
				class:hollow={item.status === 'dead' || item.status === 'left'}
				class:faded={shown !== null && shown !== item.id}
				class:link={!!onpick}
				d={sector(from, to, OUTER - BAND, OUTER)}
				onpointerenter={() => (picked = item.id)}
				onpointerleave={() => (picked = null)}
				onclick={() => onpick?.(item.id)}
			/>
		{/each}

		{#if woven}
			<circle class="weave" r={INNER - 4} fill="none" />
			{#each woven as [node, arcs] (node)}
				{#if node === shown}
					<path class="tokens picked" d={bandPath(arcs, INNER - 8, INNER)} />
				{:else if shown === null}
					<path class="tokens shade-{[...woven.keys()].indexOf(node) % 4}" d={bandPath(arcs, INNER - 8, INNER)} />
				{/if}
			{/each}
		{/if}

		{#each flights as flight (flight.id)}
			<path class="flight" d={flight.path} pathLength="1" />
		{/each}

		{#each labels as { item }, i (item.id)}
			{@const spot = spots[i]}
			{#if spot}
				<text class="tag" class:me={item.id === me} x={spot.x} y={spot.y + (tall ? -3 : 4)} style:text-anchor={spot.anchor}
					>{item.id.length > 14 ? `${item.id.slice(0, 13)}…` : item.id}{#if tall}<tspan class="share" x={spot.x} dy="15">{percent(item.share)}</tspan>{/if}</text
				>
			{/if}
		{/each}

		{#if shownMember && !small}
			<text class="big" y="-6">{percent(shownMember.share)}</text>
			<text class="under" y="16">{shownMember.id}</text>
			<text class="under" y="34">{memberStyle(shownMember, live.machines).word}</text>
		{:else}
			<text class="big" y={small ? 19 : 0}>{alive}<tspan class="of">{` / ${present}`}</tspan></text>
			{#if !small}<text class="under" y="22">running</text>{/if}
		{/if}
	</svg>
</figure>

<style>
	figure {
		width: 100%;
		max-width: 620px;
		margin: 0 auto;
	}
	figure.small {
		max-width: 210px;
	}
	svg {
		display: block;
		width: 100%;
		height: auto;
		overflow: visible;
	}
	.piece {
		fill: var(--tone-fill);
		transition: opacity 0.15s;
	}
	.piece.hollow {
		fill: var(--tone-soft);
		stroke: var(--tone);
		stroke-width: 1.2;
		stroke-dasharray: 3 2;
	}
	.piece.faded {
		opacity: 0.35;
	}
	.piece.link {
		cursor: pointer;
	}
	.weave {
		stroke: var(--sunken);
		stroke-width: 8;
	}
	.tokens {
		fill: var(--line-strong);
	}
	.shade-0 {
		opacity: 0.75;
	}
	.shade-1 {
		opacity: 0.42;
	}
	.shade-2 {
		opacity: 0.2;
	}
	.shade-3 {
		opacity: 0.58;
	}
	.tokens.picked {
		fill: var(--accent);
	}
	.flight {
		fill: none;
		stroke: var(--accent);
		stroke-width: 2.4;
		stroke-linecap: round;
		stroke-dasharray: 0.18 1;
		stroke-dashoffset: 0.18;
		animation: fly 1.4s ease-in-out forwards;
	}
	@keyframes fly {
		to {
			stroke-dashoffset: -1;
		}
	}
	@media (prefers-reduced-motion: reduce) {
		.flight {
			stroke-dasharray: none;
			stroke-width: 1.4;
			animation: none;
		}
	}
	text {
		fill: var(--text);
		text-anchor: middle;
		font-family: var(--sans);
		font-variant-numeric: tabular-nums;
	}
	.tag {
		font-size: 12.5px;
		fill: var(--muted);
	}
	.tag.me {
		fill: var(--text);
		font-weight: 640;
	}
	.share {
		font-size: 11.5px;
		font-weight: 400;
		fill: var(--muted);
	}
	.big {
		font-size: 34px;
		font-weight: 600;
		letter-spacing: -0.02em;
	}
	.of {
		fill: var(--muted);
		font-weight: 400;
	}
	.under {
		font-size: 13px;
		fill: var(--muted);
	}
	.small .big {
		font-size: 54px;
	}
</style>
