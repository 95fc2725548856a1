<!-- Signs in with a name and a password, or with a key or the cluster's token. -->
<script lang="ts">
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Icon from '../Icon.svelte';
	import SignInCard from './SignInCard.svelte';
	import StayChoice from './StayChoice.svelte';

	let usesKey = $state(false);
	let user = $state('');
	let password = $state('');
	let token = $state('');
	let stay = $state(session.stays);
	const submission = new Submission({ 'wrong-password': 'The name or the password is wrong.' });
	/** The node refused the token that this tab had. */
	const hasEnded = $derived(session.signedIn && !submission.busy && submission.error === null);

	const onsubmit = submission.handler(async () => {
		if (!usesKey) return session.signInAs({ user: user.trim(), password });
		if (!(await session.signIn(token.trim(), stay))) throw new Error('This token is wrong, has expired or was revoked.');
	});

	function switchMethod(): void {
		usesKey = !usesKey;
		submission.error = null;
	}
</script>

{#key usesKey}
	<SignInCard title="Sign in" {onsubmit}>
		{#if hasEnded}<p class="notice tone-warn"><Icon name="warn" />This device's access has expired or was revoked.</p>{/if}
		{#if usesKey}
			<p class="muted">Enter an access key as ID.SECRET, or the cluster's <code>API_TOKEN</code>. On a node, <code>kepler open</code> prints a link that signs you in.</p>
			<label class="field"><span>Token or key</span><input data-first class="input mono" type="password" required autocomplete="current-password" bind:value={token} /></label>
			<StayChoice bind:stay />
		{:else}
			<label class="field"><span>Name</span><input data-first class="input" required autocomplete="username" autocapitalize="off" spellcheck="false" bind:value={user} /></label>
			<label class="field"><span>Password</span><input class="input" type="password" required autocomplete="current-password" bind:value={password} /></label>
			<p class="hint">You stay signed in until you sign out. If you forgot your password, ask the administrator for a new welcome link.</p>
		{/if}
		{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
		<button class="button primary" disabled={submission.busy}>{submission.busy ? 'Signing in…' : 'Sign in'}</button>
		<button type="button" class="button bare" onclick={switchMethod}>{usesKey ? 'Use a name and password' : 'Use a key or token'}</button>
		{#if session.me && !session.signedIn}
			<button type="button" class="button" onclick={() => session.skipSignIn()}>Continue without signing in</button>
		{/if}
	</SignInCard>
{/key}
