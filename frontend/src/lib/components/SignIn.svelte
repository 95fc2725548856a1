<!-- Asks for a key, or for the cluster's own token. -->
<script lang="ts">
	import { session } from '$lib/state/session.svelte';
	import Icon from './Icon.svelte';
	import Logo from './Logo.svelte';

	let token = $state('');
	let busy = $state(false);
	let error = $state<string | null>(null);
	/** What this tab had is refused: it was a key that has ended. */
	const ended = $derived(session.signedIn && !busy && error === null);

	async function submit(event: SubmitEvent) {
		event.preventDefault();
		if (token.trim() === '') return;
		busy = true;
		error = null;
		try {
			if (!(await session.signIn(token.trim()))) error = 'This token is wrong, has expired or was revoked.';
		} catch (e) {
			error = e instanceof Error ? e.message : String(e);
		}
		busy = false;
	}

	const focus = (input: HTMLElement) => input.focus();
</script>

<form class="card" onsubmit={submit} data-testid="sign-in">
	<p class="brand"><Logo size={40} /><span>KeplerFS</span></p>
	<h1>Sign in</h1>
	{#if ended}
		<p class="notice tone-warn"><Icon name="warn" />Your key has expired or was revoked.</p>
	{/if}
	<p class="muted">Enter an access key as ID.SECRET, or the cluster's <code>API_TOKEN</code>.</p>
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
	<p id="sign-in-said" role="alert" class="error">{error ?? ''}</p>
	<button class="button primary" disabled={busy}><Icon name="key" />{busy ? 'Signing in…' : 'Sign in'}</button>
	{#if session.me && !session.signedIn}
		<button type="button" class="button" onclick={() => (session.needed = false)}>Continue without signing in</button>
	{/if}
	<p class="hint">You stay signed in until you close the last tab of this page.</p>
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
