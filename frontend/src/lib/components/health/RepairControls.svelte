<!-- Limits, pauses and starts the repair and the scrub of every machine. -->
<script lang="ts">
	import { api, ApiError, type Accepted } from '$lib/api';
	import { rate } from '$lib/format/format';
	import { live } from '$lib/state/live.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Icon from '../Icon.svelte';

	const cap = $derived(live.status?.bandwidth.cap_bytes_per_second ?? null);
	let wanted = $state<number | null>(null);
	let busy = $state(false);
	const valid = $derived(wanted !== null && Number.isInteger(wanted) && wanted >= 1 && wanted <= 1_000_000);

	/** Tells every member something to do about its repair or scrub. */
	async function tell(what: () => Promise<Accepted>, done: string) {
		busy = true;
		try {
			const refused = (await what()).nodes.filter((n) => !n.accepted);
			if (refused.length) toasts.show(`Not on ${refused.map((n) => n.node).join(', ')}: ${refused[0]?.detail ?? 'no answer'}`, 'bad');
			else toasts.show(done, 'good');
			await live.refresh();
		} catch (error) {
			toasts.fail('That did not work', error instanceof ApiError ? error : new Error('the node did not answer'));
		}
		busy = false;
	}
</script>

<section class="card">
	<header><h2>Repair and scrub</h2><GuideLink page="OPERATIONS" section="limit-background-work" text="Help" /></header>
	<div class="body grid">
		<form
			class="field"
			onsubmit={(e) => {
				e.preventDefault();
				if (valid && wanted !== null) void tell(() => api.repair('start', { bandwidth_mbps: wanted ?? 1, all: true }), `The cap is ${wanted} MB/s now`);
			}}
		>
			<label for="cap" class="label">Bandwidth cap of background traffic, MB/s a machine</label>
			<span class="row wrap">
				<input id="cap" class="input cap" type="number" min="1" max="1000000" step="1" placeholder={cap === null ? '' : String(Math.round(cap / 1e6))} bind:value={wanted} aria-describedby="cap-said" />
				<button class="button" disabled={!valid || busy}>Set on every machine</button>
			</span>
			<span id="cap-said" class="hint">
				Repair and rebalancing stay below it; client requests are not limited.
				{cap === null ? '' : `Now ${rate(cap, 'decimal')}.`} It lasts until a machine restarts; set REBALANCE_BANDWIDTH_MBPS to keep it.
			</span>
		</form>
		<div class="field">
			<span class="label">On every machine</span>
			<span class="row wrap">
				<button class="button" disabled={busy} onclick={() => void tell(() => api.repair('start', { all: true }), 'Repair runs now')}><Icon name="retry" size={16} />Repair now</button>
				<button class="button" disabled={busy} onclick={() => void tell(() => api.repair('pause', { all: true }), 'Repair is paused')}><Icon name="pause" size={16} />Pause repair</button>
				<button class="button" disabled={busy} onclick={() => void tell(() => api.repair('resume', { all: true }), 'Repair resumed')}><Icon name="play" size={16} />Resume repair</button>
				<button class="button" disabled={busy} onclick={() => void tell(() => api.scrub('start'), 'Scrub started on every machine')}><Icon name="shield" size={16} />Scrub now</button>
			</span>
		</div>
	</div>
</section>

<style>
	.cap {
		width: 130px;
	}
</style>
