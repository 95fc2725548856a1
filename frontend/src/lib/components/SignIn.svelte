<!-- Signs in with a key or the cluster's token, or with the one-time code from a sign-in link. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import { api, ApiError } from '$lib/api';
	import { session } from '$lib/state/session.svelte';
	import Icon from './Icon.svelte';
	import Logo from './Logo.svelte';

	/** A code is spent only when the user confirms, so that a link preview or a stranger's link signs nobody in. */
	const { code = null }: { code?: string | null } = $props();

	let token = $state('');
	// svelte-ignore state_referenced_locally
	let stay = $state(code !== null || session.stays);
	let busy = $state(false);
	let error = $state<string | null>(null);
	/** The node refused the token that this tab had. */
	const ended = $derived(code === null && session.signedIn && !busy && error === null);

	async function submit(event: SubmitEvent) {
		event.preventDefault();
		if (code === null && token.trim() === '') return;
		busy = true;
		error = null;
		try {
			// The code is spent now, so a second attempt uses the token that it gave.
			if (code !== null) token ||= await api.access.redeemSignIn(code);
			if (!(await session.signIn(token.trim(), stay))) error = 'This token is wrong, has expired or was revoked.';
			else if (code !== null) await leaveLink();
		} catch (e) {
			if (e instanceof ApiError && e.status === 401) error = 'This sign-in link has expired or was already used. Create a new one on the other device.';
			else error = e instanceof Error ? e.message : String(e);
		}
		busy = false;
	}

	const leaveLink = () => goto('/files/', { replaceState: true });
	const focus = (input: HTMLElement) => input.focus();
</script>

<form class="card" onsubmit={submit} data-testid="sign-in">
	<p class="brand"><Logo size={40} /><span>KeplerFS</span></p>
	<h1>{code === null ? 'Sign in' : 'Sign in on this device?'}</h1>
	{#if ended}
		<p class="notice tone-warn"><Icon name="warn" />Your key has expired or was revoked.</p>
	{/if}
	{#if code === null}
		<p class="muted">Enter an access key as ID.SECRET, or the cluster's <code>API_TOKEN</code>. On a phone, scan the code from <strong>Sign in a phone</strong> on a device that is signed in.</p>
		<label class="field">
			<span>Token or key</span>
			<input
				{@attach focus}
				class="input mono"
				type="password"
				autocomplete="current-password"
				bind:value={token}
				aria-invalid={error !== null}
				aria-describedby="sign-in-said"
			/>
		</label>
	{:else}
		<p class="muted">This link signs you in to the files at {location.host}. It works once.{session.signedIn ? ' It replaces the key that this browser uses now.' : ''}</p>
	{/if}
	<label class="choice"><input type="checkbox" bind:checked={stay} />Stay signed in on this device</label>
	<p id="sign-in-said" role="alert" class="error">{error ?? ''}</p>
	<button class="button primary" disabled={busy}><Icon name="key" />{busy ? 'Signing in…' : 'Sign in'}</button>
	{#if code !== null}
		<button type="button" class="button" onclick={() => void leaveLink()}>Cancel</button>
	{:else if session.me && !session.signedIn}
		<button type="button" class="button" onclick={() => (session.needed = false)}>Continue without signing in</button>
	{/if}
	<p class="hint">{stay ? 'Anyone who uses this browser has your access until you sign out.' : 'You are signed out when you close the last tab of this page.'}</p>
</form>

<style>
	form {
		display: grid;
		gap: 14px;
		width: min(400px, 100%);
		padding: 30px;
	}
	.brand {
		display: flex;
		align-items: center;
		gap: 12px;
		font-size: 1.36rem;
		font-weight: 660;
		letter-spacing: -0.02em;
	}
	.error:empty {
		display: none;
	}
</style>
