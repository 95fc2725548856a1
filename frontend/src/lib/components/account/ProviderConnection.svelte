<!-- The card that connects the user's account at the sign-in provider. It is absent without a provider. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { day } from '$lib/format/format';
	import { Remote } from '$lib/state/remote.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import ConnectProviderDialog from './ConnectProviderDialog.svelte';

	const { user }: { user: string } = $props();

	const status = new Remote(api.oidc.status);
	const provider = $derived(status.value?.issuer ? new URL(status.value.issuer).hostname : null);
	const returnUrl = $derived(status.value?.redirect_url);
	const isAtReturnOrigin = $derived(!!returnUrl && new URL(returnUrl).origin === location.origin);
	const own = $derived(status.value?.connections.find((connection) => connection.user === user));
	let dialog = $state<'connect' | 'disconnect' | null>(null);

	onMount(() => status.start());

	function onclose(): void {
		dialog = null;
		void status.load();
	}
</script>

{#if provider}
	<section class="card">
		<header>
			<h2 class="break">Sign in with <span translate="no">{provider}</span></h2>
			{#if own}<button class="button small" onclick={() => (dialog = 'disconnect')}>Disconnect…</button>
			{:else if isAtReturnOrigin}<button class="button small" onclick={() => (dialog = 'connect')}>Connect…</button>{/if}
		</header>
		<p class="body muted break">
			{#if own}<strong>Connected</strong> to the account <bdi translate="no">{own.name ?? own.subject}</bdi> since {day(own.connected_at)}. Your password works too.
			{:else}<strong>Not connected.</strong> Connect your account there, to sign in without your password.{/if}
			{#if returnUrl && !isAtReturnOrigin}This works only at <a href={returnUrl} translate="no">{new URL(returnUrl).host}</a>.{/if}
		</p>
	</section>

	{#if dialog === 'connect'}<ConnectProviderDialog {provider} {onclose} />
	{:else if dialog === 'disconnect'}
		<ActionDialog title="Disconnect {provider}?" label="Disconnect" danger action={api.oidc.disconnect} {onclose}>
			<p>You will need your password to sign in. Your devices stay signed in.</p>
		</ActionDialog>
	{/if}
{/if}
