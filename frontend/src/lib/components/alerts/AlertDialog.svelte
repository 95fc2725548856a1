<!-- Adds an alert or a heartbeat. Its URL or password is a secret, and is dropped with the dialog. -->
<script lang="ts">
	import { api, type AlertInfo } from '$lib/api';
	import { newAlert, newEmailAlert } from '$lib/format/alerts';
	import { Submission } from '$lib/state/submission.svelte';
	import Details from '../Details.svelte';
	import Dialog from '../Dialog.svelte';
	import EmailFields from './EmailFields.svelte';
	import GuideLink from '../GuideLink.svelte';
	import TextField from '../TextField.svelte';

	const { onadded, onclose }: { onadded: (alert: AlertInfo) => void; onclose: () => void } = $props();
	const id = $props.id();

	const DELAY = { minutesLabel: 'Minutes that a problem must last', minutesHint: 'A shorter problem, such as a restart, is not announced.' };
	const KINDS = {
		alert: {
			label: 'App or chat',
			...DELAY,
			urlHint: 'From ntfy, Gotify, Slack or Discord. Choose a topic that is hard to guess.',
			example: 'https://ntfy.sh/TOPIC'
		},
		email: { label: 'E-mail', ...DELAY },
		heartbeat: {
			label: 'Heartbeat',
			minutesLabel: 'Minutes between heartbeats',
			minutesHint: 'Let the monitor wait twice as long before it warns you.',
			urlHint: 'From a monitor such as healthchecks or Uptime Kuma, which also notices a power cut.',
			example: 'https://hc-ping.com/UUID'
		}
	} as const;

	let kind = $state<keyof typeof KINDS>('alert');
	let url = $state('');
	let email = $state({ to: '', server: '', user: '', password: '', from: '' });
	const minutes = $state({ alert: 10, email: 10, heartbeat: 5 });
	const submission = new Submission();

	function add(): Promise<AlertInfo> {
		if (kind === 'email') return api.alerts.addEmail(newEmailAlert(email, minutes.email));
		return api.alerts.add(newAlert(url, kind === 'heartbeat', minutes[kind]));
	}

	const onsubmit = submission.handler(async () => onadded(await add()));
</script>

<Dialog title="Add an alert" busy={submission.busy} {onclose}>
	<form id="{id}-form" class="grid" {onsubmit}>
		<fieldset>
			<legend>Tell me by</legend>
			{#each Object.entries(KINDS) as [value, { label }] (value)}
				<label class="choice"><input type="radio" name="{id}-kind" {value} bind:group={kind} />{label}</label>
			{/each}
		</fieldset>
		{#if kind === 'email'}
			<EmailFields bind:form={email} />
		{:else}
			<TextField label="URL" data-first type="url" required placeholder={KINDS[kind].example} hint={KINDS[kind].urlHint} bind:value={url} />
		{/if}
		<Details>
			<div class="field">
				<label class="label" for="{id}-minutes">{KINDS[kind].minutesLabel}</label>
				<input id="{id}-minutes" class="input minutes" type="number" min="1" step="1" required aria-describedby="{id}-timing" bind:value={minutes[kind]} />
				<p id="{id}-timing" class="hint">{KINDS[kind].minutesHint}</p>
			</div>
			<p class="hint">The {kind === 'email' ? 'password' : 'URL'} is stored encrypted, and never shown again.</p>
		</Details>
		{#if submission.error}<p class="error break" role="alert" {@attach (line) => line.scrollIntoView({ block: 'nearest' })}>{submission.error}</p>{/if}
	</form>
	{#snippet help()}<GuideLink page="OPERATIONS" section="get-alerts" text="Help" />{/snippet}
	{#snippet actions()}
		<button class="button" disabled={submission.busy} onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={submission.busy}>Add and test</button>
	{/snippet}
</Dialog>

<style>
	.minutes {
		width: 140px;
	}
</style>
