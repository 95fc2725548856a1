<!-- The first run. Without `?step=`, it goes to the first step that is not done. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { page } from '$app/state';
	import { api } from '$lib/api';
	import Alerts from '$lib/components/alerts/Alerts.svelte';
	import BackupList from '$lib/components/backups/BackupList.svelte';
	import SummaryCard from '$lib/components/health/SummaryCard.svelte';
	import Loaded from '$lib/components/Loaded.svelte';
	import Logo from '$lib/components/Logo.svelte';
	import AccountStep from '$lib/components/setup/AccountStep.svelte';
	import MachinesStep from '$lib/components/setup/MachinesStep.svelte';
	import PeopleStep from '$lib/components/setup/PeopleStep.svelte';
	import StepList from '$lib/components/setup/StepList.svelte';
	import { folderHref } from '$lib/format/names';
	import { testedAlerts } from '$lib/state/alert-tests';
	import { live } from '$lib/state/live.svelte';
	import { urlAtLocalName } from '$lib/state/local-name';
	import { Remote } from '$lib/state/remote.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import { doneSteps, SETUP_STEPS, stepHref } from '$lib/state/setup';
	import { toasts } from '$lib/state/toasts.svelte';

	const REFRESH_MS = 2_000;

	const users = new Remote(api.users.list);
	const backups = new Remote(api.backups.list);
	const alerts = new Remote(api.alerts.list);
	const isKnown = $derived(!!live.cluster && [backups, alerts].every(({ value, error }) => value !== null || error !== null));
	const hasTestedAlert = $derived(!!alerts.value?.alerts.some(({ id }) => testedAlerts.has(id)));
	const done = $derived(doneSteps(users.value ?? [], live.summary, backups.value ?? [], hasTestedAlert));
	const open = $derived(SETUP_STEPS.filter(({ id }) => !done[id]));
	const asked = $derived(page.url.searchParams.get('step'));
	const index = $derived(SETUP_STEPS.findIndex(({ id }) => id === asked));
	const step = $derived(SETUP_STEPS[index]);

	onMount(() => users.start());
	onMount(() => backups.poll(REFRESH_MS));
	onMount(() => alerts.poll(REFRESH_MS));

	$effect(() => {
		if (asked === null && users.value && isKnown) void goto(stepHref(open[0]?.id ?? 'end'), { replaceState: true });
	});

	let isLeaving = $state(false);

	/** Follows a link out of the set-up, at the local name if this browser reaches it. */
	async function leave(event: MouseEvent & { currentTarget: HTMLAnchorElement }): Promise<void> {
		const { pathname } = event.currentTarget;
		event.preventDefault();
		if (isLeaving) return;
		isLeaving = true;
		let url: string | null = null;
		try {
			await session.learnAddress();
			// Without a majority, the new key could only read.
			if (live.summary?.saving.state !== 'stopped') url = await urlAtLocalName(pathname);
		} catch (error) {
			toasts.fail('Sign in at the local name', error);
		}
		isLeaving = false;
		if (url === null) await goto(pathname);
		else location.assign(url);
	}
</script>

<svelte:head><title>{step?.title ?? 'Set-up'} · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<p class="row"><Logo /><strong>Set up KeplerFS</strong></p>
		<a class="button bare" href="/" onclick={step && !session.user ? undefined : leave}>{step ? 'Finish later' : 'Overview'}</a>
	</header>
	<StepList current={step?.id} {done} />
	<Loaded remote={users}>
		{#snippet children(all)}
			{#if step}
				{@const previous = SETUP_STEPS[index - 1]}
				<h1>{step.title}</h1>
				{#if step.id === 'account'}<AccountStep users={all} />
				{:else if step.id === 'machines'}<MachinesStep />
				{:else if step.id === 'backup'}
					<p class="muted">A fire, a theft or a mistake can hit all your machines at once. A backup is an encrypted copy somewhere else, renewed every day.</p>
					<BackupList adding={false} />
					{#if backups.value?.length && !done.backup}<p class="hint">This step is done once a backup is complete. It goes on if you leave this page.</p>{/if}
				{:else if step.id === 'alert'}
					<p class="muted">Get a message when a machine stops, a disk fills or a backup is late. The ntfy app shows it on your phone, and needs no account.</p>
					<Alerts adding={false} />
					{#if alerts.value?.alerts.length && !done.alert}<p class="hint">This step is done once a test from this device has arrived.</p>{/if}
				{:else}<PeopleStep users={all} onchange={() => void users.load()} />{/if}
				<p class="row">
					{#if previous}<a class="button bare" href={stepHref(previous.id)}>Back</a>{/if}
					<a class="button next" class:primary={done[step.id]} href={stepHref(SETUP_STEPS[index + 1]?.id ?? 'end')}>{done[step.id] ? 'Continue' : 'Skip for now'}</a>
				</p>
			{:else if asked !== null && isKnown}
				<h1>{open.length === 0 ? 'The set-up is complete' : 'That is all for now'}</h1>
				<SummaryCard />
				{#if open.length > 0}<p class="muted">Left for later: {open.map(({ label }) => label).join(', ')}. You find the set-up on the overview.</p>{/if}
				{#if session.localOrigin}
					<p class="break">Bookmark <strong>{session.localOrigin}</strong>. At home, it leads to any machine that is running. If a device does not find that name, use {session.programOrigin}.</p>
				{/if}
				{#if !session.publicOrigin.startsWith('https:')}<p class="muted">To reach your files from outside your home, <a href={OWNER_PAGES.https}>turn on https</a>.</p>{/if}
				<a class="button primary next" href={folderHref(session.startFolder)} onclick={leave}>{isLeaving ? 'Opening…' : 'Open your files'}</a>
			{/if}
		{/snippet}
	</Loaded>
</div>

<style>
	.page {
		max-width: 920px;
	}
	.next {
		margin-left: auto;
	}
</style>
