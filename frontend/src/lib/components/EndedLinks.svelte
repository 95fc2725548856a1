<!-- The links that a move or a delete has ended: why, and a way to make each again. -->
<script lang="ts">
	import { api, type EndedLink, type EndedLinks } from '$lib/api';
	import { plural } from '$lib/format/format';
	import { trashHref } from '$lib/format/history';
	import { describeFate, presentNames } from '$lib/format/links';
	import { Remote } from '$lib/state/remote.svelte';
	import { isOwnLink } from '$lib/state/sharing.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Icon from './Icon.svelte';
	import Loaded from './Loaded.svelte';
	import ShareDialog from './ShareDialog.svelte';

	const { onmade }: { onmade: () => void } = $props();

	const PAGES_PER_STEP = 5;

	let steps = $state(1);
	let remaking = $state.raw<EndedLink | null>(null);
	const remote = new Remote(async (signal) => {
		const all: EndedLinks = { links: [] };
		for (let page = 0; page < steps * PAGES_PER_STEP; page += 1) {
			const { links, next } = await api.shares.ended(all.next ?? null, signal);
			all.links.push(...links);
			all.next = next;
			if (!next) break;
		}
		all.links.sort((a, b) => Date.parse(b.link.created_at) - Date.parse(a.link.created_at));
		return all;
	});
	$effect(() => remote.start());

	async function remove({ link }: EndedLink): Promise<void> {
		await api.access.revoke(link.id).catch((error: unknown) => toasts.fail('Remove the ended link', error));
		await remote.load();
	}

	function replaceEnded(): void {
		onmade();
		if (remaking && isOwnLink(remaking.link)) void remove(remaking);
	}
</script>

{#if remote.error || remote.value?.links.length || remote.value?.next}
	<section class="card" aria-label="Ended links">
		<header><h2>Links that no longer work</h2></header>
		<Loaded {remote}>
			{#snippet children({ links, next })}
				<ul>
					{#each links as ended (ended.link.id)}
						{@const { link, targets } = ended}
						{@const [first, ...others] = targets.filter(({ fate }) => fate !== 'unchanged')}
						<li class="row wrap">
							<div class="break">
								<h3>{link.name || 'Link'}{link.user && !isOwnLink(link) ? `, by ${link.user}` : ''}</h3>
								<p class="muted">{first && describeFate(first)} {#if others.length > 0}{plural(others.length, 'more item was', 'more items were')} moved or deleted.{/if}</p>
							</div>
							{#if presentNames(targets).length > 0}<button class="button small" onclick={() => (remaking = ended)}><Icon name="link" size={16} />Share again…</button>
							{:else if first?.fate === 'deleted'}<a class="button small" href={trashHref('')}>Look in the trash</a>{/if}
							<button class="button bare small" aria-label="Dismiss {link.name}" onclick={() => void remove(ended)}>Dismiss</button>
						</li>
					{/each}
				</ul>
				{#if next}<div class="body"><button class="button" disabled={remote.loading} onclick={() => (steps += 1)}>Show more</button></div>{/if}
			{/snippet}
		</Loaded>
	</section>
{/if}

{#if remaking}<ShareDialog names={presentNames(remaking.targets)} former={remaking.link} onmade={replaceEnded} onclose={() => (remaking = null)} />{/if}

<style>
	li {
		padding: 12px 10px 12px 16px;
	}
	li + li {
		border-top: 1px solid var(--line);
	}
	li > div {
		flex: 1 1 260px;
	}
</style>
