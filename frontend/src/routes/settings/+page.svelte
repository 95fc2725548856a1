<script lang="ts">
	import { page } from '$app/state';
	import { api, ApiError } from '$lib/api';
	import Alerts from '$lib/components/alerts/Alerts.svelte';
	import Appearance from '$lib/components/Appearance.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import OwnerLinks from '$lib/components/OwnerLinks.svelte';
	import SignOutButton from '$lib/components/signin/SignOutButton.svelte';
	import { rate } from '$lib/format/format';
	import { describe } from '$lib/format/grants';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import type { Durability } from '$lib/api';

	const DURABILITIES: [Durability, string, string][] = [
		['fast', 'Fast', 'done when the machine you talk to has it; the others follow'],
		['quorum', 'Quorum', 'done when a majority of the owners has it'],
		['all', 'All', 'done when every owner has it']
	];

	const cap = $derived(live.status?.bandwidth?.cap_bytes_per_second ?? null);
	let wanted = $state<number | null>(null);
	let busy = $state(false);
	const valid = $derived(wanted !== null && Number.isInteger(wanted) && wanted >= 1 && wanted <= 1_000_000);

	/** Tells every member something to do about its repair or scrub. */
	async function tell(what: () => Promise<{ nodes: { node: string; accepted: boolean; detail?: string | null }[] } | null>, done: string) {
		busy = true;
		try {
			const answer = await what();
			if (answer === null) toasts.show('This machine does not support this action. Upgrade it.', 'bad');
			else {
				const refused = answer.nodes.filter((n) => !n.accepted);
				if (refused.length) toasts.show(`Not on ${refused.map((n) => n.node).join(', ')}: ${refused[0]?.detail ?? 'no answer'}`, 'bad');
				else toasts.show(done, 'good');
				await live.refresh();
			}
		} catch (error) {
			toasts.fail('That did not work', error instanceof ApiError ? error : new Error('the node did not answer'));
		}
		busy = false;
	}
</script>

<svelte:head><title>Settings · KeplerFS</title></svelte:head>

<div class="page narrow">
	<header class="top"><h1>Settings</h1></header>

	{#if session.me && session.operates}
		<OwnerLinks />
		<Alerts adding={page.url.searchParams.has('add-alert')} />
	{/if}

	<section class="card">
		<header><h2>This browser</h2></header>
		<div class="body grid">
			<Appearance />
			<fieldset>
				<legend>Durability of writes from this browser</legend>
				{#each DURABILITIES as [value, label, what] (value)}
					<label class="choice"><input type="radio" name="durability" {value} bind:group={settings.durability} /><span>{label}<span class="muted">: {what}</span></span></label>
				{/each}
			</fieldset>
		</div>
	</section>

	{#if session.may('admin', '')}
		<section class="card">
			<header><h2>The cluster</h2></header>
			<div class="body grid">
				{#if live.cluster && !live.health && cap === null}
					<p class="notice tone-info"><Icon name="info" />This machine's version does not support these settings.</p>
				{/if}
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
					<span class="label">Repair and scrub, on every machine</span>
					<span class="row wrap">
						<button class="button" disabled={busy} onclick={() => void tell(() => api.repair('start', { all: true }), 'Repair runs now')}><Icon name="retry" size={16} />Repair now</button>
						<button class="button" disabled={busy} onclick={() => void tell(() => api.repair('pause', { all: true }), 'Repair is paused')}><Icon name="pause" size={16} />Pause repair</button>
						<button class="button" disabled={busy} onclick={() => void tell(() => api.repair('resume', { all: true }), 'Repair resumed')}><Icon name="play" size={16} />Resume repair</button>
						<button class="button" disabled={busy} onclick={() => void tell(() => api.scrub('start'), 'Scrub started on every machine')}><Icon name="shield" size={16} />Scrub now</button>
					</span>
				</div>
			</div>
		</section>
	{/if}

	<section class="card">
		<header>
			<h2>Account</h2>
			{#if session.user}<a class="button small" href="/account">Open your account</a>
			{:else if session.signedIn}<SignOutButton small onsignout={() => void session.signOut()} />
			{:else}<button class="button small" onclick={() => (session.needed = true)}>Sign in with a key</button>{/if}
		</header>
		<div class="body may">
			<p>
				{#if !session.signedIn}This machine lets you in without a token.
				{:else if session.user}Signed in as {session.user.name}.
				{:else if session.me?.id === 'root'}Signed in with the cluster's own token.
				{:else}Signed in with the key <code>{session.me?.id ?? ''}</code>.{/if}
			</p>
			<ul class="muted">
				{#each describe(session.me?.grants ?? []) as line (line)}<li>{line}</li>{/each}
			</ul>
			{#if session.signedIn}
				<label class="choice"><input type="checkbox" checked={session.stays} onchange={(e) => session.setStays(e.currentTarget.checked)} />Stay signed in on this device</label>
			{/if}
		</div>
	</section>

	<section class="card">
		<header><h2>Keyboard</h2></header>
		<dl class="facts body">
			<dt><kbd>/</kbd></dt>
			<dd>search a folder and its subfolders</dd>
			<dt><kbd>U</kbd></dt>
			<dd>upload files into a folder</dd>
			<dt><kbd>←</kbd> <kbd>→</kbd></dt>
			<dd>go to the previous or the next file in the viewer</dd>
			<dt><kbd>←</kbd> <kbd>↑</kbd> <kbd>↓</kbd> <kbd>→</kbd></dt>
			<dd>move in the grid, where <kbd>Space</kbd> selects</dd>
			<dt><kbd>Ctrl</kbd> <kbd>S</kbd></dt>
			<dd>save in the editor</dd>
			<dt><kbd>Esc</kbd></dt>
			<dd>close the viewer, a dialog or a menu, or clear the selection</dd>
		</dl>
	</section>
</div>

<style>
	/* Under the title of every other screen, and no wider than its lines. */
	.narrow > :global(*) {
		max-width: 860px;
	}
	.grid {
		gap: 22px;
	}
	.may {
		display: grid;
		gap: 6px;
	}
	.cap {
		width: 140px;
	}
</style>
