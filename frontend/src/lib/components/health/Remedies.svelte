<!-- The summary's remedies, each with a button if the UI can do it. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import { placeOfRemedy } from '$lib/format/remedy-places';
	import { live } from '$lib/state/live.svelte';
	import { buttonFor, type RemedyButton } from '$lib/state/remedies';
	import { toasts } from '$lib/state/toasts.svelte';
	import GuideLink from '../GuideLink.svelte';

	let busy = $state(false);

	async function apply({ label, run, href }: RemedyButton): Promise<void> {
		busy = true;
		try {
			await run?.();
			await (href ? goto(href) : live.refresh());
		} catch (error) {
			toasts.fail(label, error);
		}
		busy = false;
	}
</script>

{#if live.summary?.remedies.length}
	<section class="card" aria-label="What you can do">
		<header><h2>What you can do</h2></header>
		<ul class="card-rows">
			{#each live.summary.remedies as remedy (`${remedy.action} ${remedy.subject}`)}
				{@const button = buttonFor(remedy)}
				<li class="row wrap">
					<p class="description"><span>{remedy.text}</span> <GuideLink {...placeOfRemedy(remedy.action)} /></p>
					{#if button?.run}<button class="button" disabled={busy} onclick={() => apply(button)}>{button.label}</button>
					{:else if button}<a class="button" href={button.href}>{button.label}</a>
					{:else if remedy.command}<code class="break">{remedy.command}</code>{/if}
				</li>
			{/each}
		</ul>
	</section>
{/if}
