<!-- The card with which an admin sets and removes the sign-in provider. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { Remote } from '$lib/state/remote.svelte';
	import { OWNER_PAGES } from '$lib/state/screens';
	import ActionDialog from '../ActionDialog.svelte';
	import Loaded from '../Loaded.svelte';
	import ProviderDialog from './ProviderDialog.svelte';

	const status = new Remote(api.oidc.status);
	let dialog = $state<'set' | 'remove' | null>(null);

	onMount(() => status.start());

	function onclose(): void {
		dialog = null;
		void status.load();
	}
</script>

<section class="card">
	<header>
		<h2>Sign-in provider</h2>
		<div class="row">
			{#if status.value?.redirect_url}<button class="button small" onclick={() => (dialog = 'set')}>{status.value.issuer ? 'Change…' : 'Set up…'}</button>{/if}
			{#if status.value?.issuer}<button class="button small" onclick={() => (dialog = 'remove')}>Remove…</button>{/if}
		</div>
	</header>
	<Loaded remote={status}>
		{#snippet children({ issuer, redirect_url, connections })}
			<p class="body muted break">
				{#if issuer}
					<strong translate="no">{issuer}</strong>
					{#if connections.length > 0}is connected by <span translate="no">{connections.map(({ user }) => user).join(', ')}</span>.
					{:else}is set up. Each person connects it under Account.{/if}
				{:else}
					People can also sign in through your OpenID Connect provider.
				{/if}
				{#if !redirect_url}That needs <a href={OWNER_PAGES.https}>an https address</a>.{/if}
			</p>
		{/snippet}
	</Loaded>
</section>

{#if dialog === 'set' && status.value}<ProviderDialog status={status.value} {onclose} />
{:else if dialog === 'remove'}
	<ActionDialog title="Remove the sign-in provider?" label="Remove" danger action={api.oidc.remove} {onclose}>
		<p>Everyone will need their password to sign in. Their devices stay signed in.</p>
	</ActionDialog>
{/if}
