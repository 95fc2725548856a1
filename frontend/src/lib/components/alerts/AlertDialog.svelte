<!-- Adds an alert or a heartbeat. Its URL or password is a secret, and is dropped with the dialog. -->
<script lang="ts">
	import { api, type AlertInfo } from '$lib/api';
	import { newAlert, newEmailAlert } from '$lib/format/alerts';
	import { Submission } from '$lib/state/submission.svelte';
	import Dialog from '../Dialog.svelte';
	import EmailFields from './EmailFields.svelte';

	const { onadded, onclose }: { onadded: (alert: AlertInfo) => void; onclose: () => void } = $props();
	const id = $props.id();

	const DELAY = { minutesLabel: 'Minutes that a problem must last', minutesHint: 'A shorter problem, such as a restart, is not announced.' };
	const KINDS = {
		alert: {
			label: 'App or chat',
			purpose: 'a message when a problem starts, and when it ends',
			...DELAY,
			services: [
				['ntfy', 'a topic that is hard to guess', 'https://ntfy.sh/TOPIC'],
				['Gotify', "with an application's token", 'https://HOST/message?token=TOKEN'],
				['Slack', 'an incoming webhook', 'https://hooks.slack.com/services/…'],
				['Discord', "a channel's webhook", 'https://discord.com/api/webhooks/…']
			]
		},
		email: { label: 'E-mail', purpose: 'the same messages, through your mail account', ...DELAY },
		heartbeat: {
			label: 'Heartbeat',
			purpose: 'regular requests to a monitor, which warns you when they stop, as in a power cut',
			minutesLabel: 'Minutes between heartbeats',
			minutesHint: 'Let the monitor wait twice as long before it warns you.',
			services: [
				['healthchecks', "a check's ping URL", 'https://hc-ping.com/UUID'],
				['Uptime Kuma', 'a monitor of type Push', 'https://HOST/api/push/TOKEN']
			]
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
			<legend>Kind</legend>
			{#each Object.entries(KINDS) as [value, { label, purpose }] (value)}
				<label class="choice"><input type="radio" name="{id}-kind" {value} bind:group={kind} /><span>{label}<span class="muted">: {purpose}</span></span></label>
			{/each}
		</fieldset>
		{#if kind === 'email'}
			<EmailFields bind:form={email} />
		{:else}
			<div class="field">
				<label class="label" for="{id}-url">URL</label>
				<input id="{id}-url" data-first class="input" type="url" required autocomplete="off" spellcheck="false" aria-describedby="{id}-secret" bind:value={url} />
				<p id="{id}-secret" class="hint">The URL is a secret. It is stored encrypted, and never shown again.</p>
				<ul class="hint break">
					{#each KINDS[kind].services as [service, what, example] (service)}
						<li><strong>{service}</strong>, {what}:<br /><code>{example}</code></li>
					{/each}
				</ul>
			</div>
		{/if}
		<div class="field">
			<label class="label" for="{id}-minutes">{KINDS[kind].minutesLabel}</label>
			<input id="{id}-minutes" class="input minutes" type="number" min="1" step="1" required aria-describedby="{id}-timing" bind:value={minutes[kind]} />
			<p id="{id}-timing" class="hint">{KINDS[kind].minutesHint}</p>
		</div>
		{#if submission.error}<p class="error break" role="alert" {@attach (line) => line.scrollIntoView({ block: 'nearest' })}>{submission.error}</p>{/if}
	</form>
	{#snippet actions()}
		<button class="button" disabled={submission.busy} onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={submission.busy}>Add and test</button>
	{/snippet}
</Dialog>

<style>
	ul {
		display: grid;
		gap: 6px;
		padding: 10px 12px;
		border-radius: var(--radius-small);
		background: var(--sunken);
	}
	strong {
		color: var(--text);
		font-weight: 560;
	}
	.minutes {
		width: 140px;
	}
</style>
