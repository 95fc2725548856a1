<!-- Says that the node is gone or unfit, what is tried, and where else to go. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { duration } from '$lib/format/format';
	import { failover, isAtMovingName } from '$lib/state/failover.svelte';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { hasUnfinishedWork } from '$lib/state/unsaved';
	import { uploads } from '$lib/state/uploads.svelte';
	import Icon from './Icon.svelte';

	/** A reconnect that takes a moment is no news. */
	const QUIET_MS = 1_200;
	const lost = $derived(live.link === 'lost' && live.lostAt !== null && live.now - live.lostAt > QUIET_MS);

	const PROBE_MS = 1_000;
	let hasNetwork = $state(true);
	let isOffline = $state(false);

	// An open event stream notices a lost network late, and the page of a link has none. The node is asked all the same: it may be
	// on this machine, and the browser may report the loss before requests fail.
	$effect(() => {
		if (hasNetwork) return;
		const timer = setInterval(async () => {
			const answer = await fetch('/healthz').catch(() => null);
			isOffline = answer === null && !hasNetwork;
		}, PROBE_MS);
		return () => clearInterval(timer);
	});

	const readerId = $derived(session.signsInDevices && !session.writes ? session.me?.id : undefined);
	let temporaryId = $state<string | null>(null);

	$effect(() => {
		const id = readerId;
		if (id === undefined) return;
		// Without an answer the banner is missing, and the node explains each refusal.
		api.access.isTemporary().then(
			(isTemporary) => (temporaryId = isTemporary ? id : null),
			() => {},
		);
	});

	function reconnect(): void {
		isOffline = false;
		if (live.link === 'live' || live.link === 'lost') live.retry();
	}
</script>

<svelte:window bind:online={hasNetwork} ononline={reconnect} />

<div role="status" aria-live="polite">
	{#if lost && live.refusal}
		<div class="banner tone-bad" data-testid="refused">
			<Icon name="warn" />
			<p><strong>Address refused:</strong> {live.refusal}.</p>
		</div>
	{:else if lost ? session.isMember && !failover.found : isOffline}
		<div class="banner tone-bad" data-testid="lost">
			<Icon name="warn" />
			<p><strong>Connection lost.</strong> Files cannot be opened or uploaded until it is back.</p>
		</div>
	{:else if lost || (live.isUnfit && failover.found)}
		<div class="banner tone-bad" data-testid="lost">
			<Icon name="warn" />
			<p>
				{#if lost}
					<strong>Connection lost.</strong>
					{live.me ?? 'The machine'} has not answered for {duration(Math.max(1, (live.now - (live.lostAt ?? live.now)) / 1000))}; trying again.
				{:else}
					<strong>{live.me} cannot save files.</strong>
				{/if}
				{#if failover.found}
					<span>
						{failover.found.id} answers{#if uploads.unfinished > 0}: uploads that are not finished would be lost{:else if hasUnfinishedWork()}: this page has unfinished work{:else if failover.left !== null}: going there in {failover.left} s{/if}.
					</span>
				{:else if !isAtMovingName()}
					<span class="muted">{failover.others.length > 0 ? 'Another machine may answer.' : 'Looking for another machine.'}</span>
				{/if}
			</p>
			<span class="row wrap">
				{#if failover.found}
					<a class="button small" href={failover.target()} data-sveltekit-reload>Open {failover.found.id}</a>
					{#if failover.left !== null}<button class="button small" onclick={() => failover.stay()}>Stay here</button>{/if}
				{/if}
				{#if !failover.found}
					{#each failover.others as other (other.id)}
						<a class="button small" href={failover.unconfirmedTarget(other.origin)} data-sveltekit-reload>Try {other.id}</a>
					{/each}
				{/if}
				{#if lost}<button class="button small" onclick={() => live.retry()}>Try now</button>{/if}
			</span>
		</div>
	{:else if readerId === temporaryId}
		<div class="banner tone-warn" data-testid="temporary-sign-in">
			<Icon name="warn" />
			<p><strong>You can only read.</strong> One of the two machines was off when you signed in. When both run, sign out and in again.</p>
		</div>
	{/if}
</div>

<style>
	[role='status'] {
		position: sticky;
		top: 0;
		z-index: 20;
	}
	.banner {
		display: flex;
		flex-wrap: wrap;
		align-items: center;
		gap: 8px 12px;
		padding: 9px 28px;
		background: var(--tone-soft);
		border-bottom: 1px solid var(--line);
	}
	.banner > :global(svg) {
		color: var(--tone);
	}
	p {
		flex: 1 1 280px;
	}
	@media (max-width: 760px) {
		.banner {
			padding: 9px 14px;
		}
	}
</style>
