<!-- The address of a link, for its maker, and a way to extend it. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type CreatedKey } from '$lib/api';
	import { day } from '$lib/format/format';
	import { extendedEnd, linkAddress } from '$lib/format/links';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Copy from './Copy.svelte';
	import EndChooser from './EndChooser.svelte';
	import Loaded from './Loaded.svelte';
	import ReachNotice from './ReachNotice.svelte';

	const { id, onchange }: { id: string; onchange: (link: CreatedKey) => void } = $props();

	const link = new Remote((signal) => api.shares.get(id, signal));
	const submission = new Submission();
	let isExtending = $state(false);
	let ends = $state(30 * 86_400);

	onMount(() => link.start());

	const endAt = (now: number): number => extendedEnd(link.value?.expires, ends, now);

	const onsubmit = submission.handler(async () => {
		// Another device may have extended it since the form was opened.
		link.value = await api.shares.get(id);
		const now = Date.now();
		link.value = await api.shares.change(id, ends > 0 ? { expires_in_secs: Math.ceil((endAt(now) - now) / 1000) } : {});
		onchange(link.value);
		isExtending = false;
	});
</script>

<Loaded remote={link}>
	{#snippet children({ secret, expires })}
		{@const url = linkAddress(session.publicOrigin, id, secret ?? '')}
		<div class="row">
			<input class="input mono" readonly value={url} aria-label="Address of the link" onfocus={(event) => event.currentTarget.select()} />
			<Copy text={url} label="Copy the link" shown="Copy" />
		</div>
		<ReachNotice {url} />
		{#if isExtending}
			<form class="grid" {onsubmit}>
				<EndChooser extendsEnd={!!expires} bind:value={ends} />
				<p role="status">{ends > 0 ? `It will work until ${day(endAt(Date.now()))}.` : 'It will not expire.'}</p>
				{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
				<button class="button primary" disabled={submission.busy}>Save</button>
			</form>
		{:else}
			<p><button class="button" onclick={() => (isExtending = true)}>{expires ? 'Extend…' : 'Set an end…'}</button></p>
		{/if}
	{/snippet}
</Loaded>
