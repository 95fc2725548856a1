<!-- Each device's two-way syncs: when they were last up to date, and why they are stuck. Hidden while there are none. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type SyncInfo } from '$lib/api';
	import { ago } from '$lib/format/format';
	import { visible } from '$lib/format/names';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import Loaded from './Loaded.svelte';

	const REFRESH_MS = 30_000;

	/** Shows only this user's syncs. */
	const { user }: { user?: string } = $props();

	const syncs = new Remote(async (signal) => (await api.syncs.list(signal)).filter((sync) => user === undefined || sync.user === user));
	onMount(() => syncs.poll(REFRESH_MS));

	function badge(sync: SyncInfo): { word: string; tone: string; icon: IconName } {
		if (!sync.is_running) return { word: 'off', tone: 'plain', icon: 'minus' };
		return sync.stuck_since ? { word: 'stuck', tone: 'bad', icon: 'warn' } : { word: 'ok', tone: 'good', icon: 'check' };
	}
</script>

{#if syncs.value?.length || syncs.error}
	<section class="card" data-testid="syncs">
		<header><h2>Synchronized folders</h2></header>
		<Loaded remote={syncs}>
			{#snippet children(all)}
				<ul>
					{#each all as sync (sync.id)}
						{@const { word, tone, icon } = badge(sync)}
						<li class="break">
							<p class="row wrap">
								<strong>{visible(sync.device)}</strong>
								<span class="badge tone-{tone}"><Icon name={icon} size={14} />{word}</span>
								<span class="muted">{sync.folder ? visible(sync.folder) : 'all folders'}{sync.user && user === undefined ? `, ${sync.user}` : ''}</span>
							</p>
							<p class="muted">
								{sync.last_sync ? `Last sync ${ago(sync.last_sync, live.now)}.` : 'No complete sync yet.'}
								{#if !sync.is_running}Last contact {ago(sync.last_contact, live.now)}.{/if}
							</p>
							{#if sync.stuck_since}<p>Got stuck {ago(sync.stuck_since, live.now)}: {visible(sync.reason ?? '')}</p>{/if}
						</li>
					{/each}
					<li class="hint">These times are recorded once an hour.</li>
				</ul>
			{/snippet}
		</Loaded>
	</section>
{/if}

<style>
	li {
		padding: 10px 16px;
	}
	li + li {
		border-top: 1px solid var(--line);
	}
</style>
