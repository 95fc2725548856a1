<!-- The state of automatic https, and its actions. -->
<script lang="ts">
	import { api, type HttpsStatus } from '$lib/api';
	import { minute } from '$lib/format/history';
	import { isAtClusterName } from '$lib/state/failover.svelte';
	import { live } from '$lib/state/live.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import Notice from '../Notice.svelte';
	import CertificateDialog from './CertificateDialog.svelte';

	const { status, onchange }: { status: HttpsStatus; onchange: () => void } = $props();

	const { name, expires, next_order, problem } = $derived(status);
	let dialog = $state<'enable' | 'renew' | 'disable' | null>(null);

	function onclose(): void {
		dialog = null;
		onchange();
	}
</script>

<section class="card">
	<header><h2>Certificate</h2></header>
	<div class="body grid">
		{#if name}
			<dl class="facts">
				<dt>Address</dt>
				<dd><a href="https://{name}">https://{name}</a></dd>
				<dt>Certificate</dt>
				<dd>{#if !expires}none yet{:else if Date.parse(expires) > live.now}valid until {minute(expires)}{:else}expired on {minute(expires)}{/if}</dd>
				{#if next_order && !status.is_ordering}
					<dt>{problem ? 'Next attempt' : 'Renews itself'}</dt>
					<dd>{minute(next_order)}</dd>
				{/if}
			</dl>
			{#if status.is_ordering}<div role="status"><Notice tone="plain" text="Ordering the certificate. This usually takes under a minute." /></div>{/if}
			{#if problem}<div role="alert"><Notice tone="bad" text="The last order failed: {problem}" /></div>{/if}
			<p class="row wrap">
				<button class="button" disabled={status.is_ordering} onclick={() => (dialog = 'renew')}>{problem ? 'Try again' : 'Renew now'}…</button>
				<button class="button" onclick={() => (dialog = 'enable')}>Change…</button>
				<button class="button danger" onclick={() => (dialog = 'disable')}>Turn off…</button>
			</p>
		{:else}
			<p>
				<strong>Automatic https is off.</strong>
				{#if location.protocol === 'https:'}This page is encrypted by a proxy, or with your own certificate.
				{:else}Passwords and files are not encrypted on their way to this page. Turn it on before you use files or links outside your home.{/if}
			</p>
			<p><button class="button primary" onclick={() => (dialog = 'enable')}>Turn on https</button></p>
		{/if}
	</div>
</section>

{#if dialog === 'enable'}<CertificateDialog {onclose} />
{:else if dialog === 'renew'}
	<ActionDialog title="Order a certificate now?" label="Order" action={api.https.renew} {onclose}>
		<p>{problem ? 'You can try up to four times an hour.' : 'This replaces the private key, and works three times a week. The old certificate is not revoked.'}</p>
	</ActionDialog>
{:else if dialog === 'disable'}
	<ActionDialog title="Turn off https?" label="Turn off" danger action={api.https.disable} {onclose}>
		<p>Devices and links that use https://{name} stop working. Close the forwarded ports on your router too.</p>
		{#if isAtClusterName()}<Notice tone="warn" text="This page uses that address. You can then reach it only from your home network." />{/if}
	</ActionDialog>
{/if}
