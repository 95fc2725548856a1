<!-- The cluster's alerts and heartbeats, for an admin. `adding` opens the dialog for a new one at once. -->
<script lang="ts">
	import { onMount, untrack } from 'svelte';
	import { SvelteMap } from 'svelte/reactivity';
	import { api, type AlertInfo } from '$lib/api';
	import { deliveryProblems, isEmail, schedule } from '$lib/format/alerts';
	import { failedAlerts, testAlert } from '$lib/state/alert-tests';
	import { authors } from '$lib/state/authors.svelte';
	import { live } from '$lib/state/live.svelte';
	import { dropQuery } from '$lib/state/query';
	import { Remote } from '$lib/state/remote.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Dialog from '../Dialog.svelte';
	import ProblemList from '../health/ProblemList.svelte';
	import Icon from '../Icon.svelte';
	import Loaded from '../Loaded.svelte';
	import AlertDialog from './AlertDialog.svelte';

	const { adding }: { adding: boolean } = $props();

	/** The latest test of each alert, by id. */
	const tests = new SvelteMap<string, Submission>();
	const alerts = new Remote(api.alerts.list);
	let dialog = $state.raw<{ kind: 'add' } | { kind: 'remove'; alert: AlertInfo } | null>(untrack(() => adding) ? { kind: 'add' } : null);

	onMount(() => alerts.start());
	$effect(() => {
		const keys = alerts.value?.muted_keys ?? [];
		untrack(() => void authors.learn(keys));
	});

	const nameOf = ({ heartbeat, id }: AlertInfo) => `${heartbeat ? 'Heartbeat' : 'Alert'} ${id}`;

	/** Also reloads, because an alert whose response was lost may have been added. */
	function onclose(): void {
		dialog = null;
		dropQuery('add-alert');
		void alerts.load();
		void live.refresh();
	}

	function onadded(alert: AlertInfo): void {
		onclose();
		test(alert);
	}

	function test({ id }: AlertInfo): void {
		const submission = new Submission();
		tests.set(id, submission);
		void submission.run(() => testAlert(id));
	}

	async function remove(alert: AlertInfo): Promise<void> {
		dialog = null;
		await api.alerts.remove(alert.id).catch((error: unknown) => toasts.fail(`${nameOf(alert)} was not removed`, error));
		tests.delete(alert.id);
		await alerts.load();
	}

	async function unmute(key: string): Promise<void> {
		await api.alerts.setMuted(key, false).catch((error: unknown) => toasts.fail('The key is still muted', error));
		await alerts.load();
	}
</script>

<section class="card" aria-label="Alerts">
	<header>
		<h2>Alerts</h2>
		<button class="button small" class:primary={alerts.value?.alerts.length === 0} onclick={() => (dialog = { kind: 'add' })}><Icon name="plus" size={16} />Add an alert</button>
	</header>
	<Loaded remote={alerts}>
		{#snippet children({ alerts: all, recipients = {}, muted_keys: mutedKeys = [] })}
			<ul class="card-rows">
				{#each all as alert (alert.id)}
					{@const tested = tests.get(alert.id)}
					{@const problems = deliveryProblems(alert, live.health)}
					<li data-alert={alert.id}>
						<div class="row wrap">
							<div class="description">
								<h3 class="break">{isEmail(alert) ? `E-mail ${recipients[alert.id] ? `to ${recipients[alert.id]} ` : ''}through ${alert.server}` : alert.server}</h3>
								<p class="muted">{nameOf(alert)}, {schedule(alert)}</p>
							</div>
							<div class="row">
								<button class="button small" aria-label="Test {nameOf(alert)}" disabled={tested?.busy} onclick={() => test(alert)}>Test</button>
								<button class="button small danger" aria-label="Remove {nameOf(alert)}" onclick={() => (dialog = { kind: 'remove', alert })}>Remove…</button>
							</div>
						</div>
						<div role="status">
							{#if tested?.busy}
								<p class="notice tone-plain"><Icon name="wait" />Sending a test…</p>
							{:else if tested?.error}
								<p class="notice tone-bad break" {@attach (line) => line.scrollIntoView({ block: 'nearest' })}><Icon name="warn" />The test failed: {tested.error}</p>
							{:else if failedAlerts.has(alert.id)}
								<p class="notice tone-bad"><Icon name="warn" />The last test failed, so messages may not arrive.</p>
							{:else if tested}
								<p class="notice tone-good"><Icon name="check" />{isEmail(alert) ? 'The mail server accepted the test. Check your inbox and your spam folder.' : 'The receiver accepted the test.'}</p>
							{/if}
						</div>
						{#if problems.length}<div class="problems"><ProblemList {problems} /></div>{/if}
					</li>
				{:else}
					<li class="muted">There is no alert, so you will not be told when something breaks.</li>
				{/each}
				{#each mutedKeys as key (key)}
					<li class="row wrap" data-muted={key}>
						<p class="description break">Mass deletions{key === 'root' ? ' by the administrator' : authors.by(key)} are not announced. <code>{key}</code></p>
						<button class="button small" aria-label="Unmute {key}" onclick={() => void unmute(key)}>Unmute</button>
					</li>
				{/each}
			</ul>
		{/snippet}
	</Loaded>
</section>

{#if dialog?.kind === 'add'}<AlertDialog {onadded} {onclose} />
{:else if dialog?.kind === 'remove'}
	{@const { alert } = dialog}
	<Dialog title="Remove {nameOf(alert).toLowerCase()}?" {onclose}>
		{#if isEmail(alert)}
			<p class="break">It sends no more e-mail through {alert.server}.</p>
		{:else}
			<p class="break">Nothing more is sent to its URL on {alert.server}. To add it again, you need that URL.</p>
		{/if}
		{#snippet actions()}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button danger" onclick={() => void remove(alert)}><Icon name="trash" />Remove</button>
		{/snippet}
	</Dialog>
{/if}

<style>
	h3 {
		font-size: 1rem;
	}
	.notice,
	.problems {
		margin-top: 10px;
	}
</style>
