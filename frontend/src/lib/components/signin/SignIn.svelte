<!-- Signs in with a name and a password, through the provider, or with a key or the cluster's token. Without any account, it asks for no password. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type OidcDeparture } from '$lib/api';
	import { leaveForProvider } from '$lib/state/provider-visit';
	import { Remote } from '$lib/state/remote.svelte';
	import { CODE_MESSAGES, PasswordSignIn } from '$lib/state/second-factor.svelte';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import CodeField from '../CodeField.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Icon from '../Icon.svelte';
	import SignInCard from './SignInCard.svelte';
	import StayChoice from './StayChoice.svelte';

	const REFRESH_MS = 5_000;

	const hasUsers = new Remote(api.users.exist);
	const offersPassword = $derived(hasUsers.value === true);
	$effect(() => {
		if (!offersPassword) return hasUsers.poll(REFRESH_MS);
	});

	const offer = new Remote(api.oidc.offer);
	const provider = $derived(offer.value?.origin === location.origin ? offer.value.provider : null);
	onMount(() => offer.start());

	let usesKey = $state(false);
	let user = $state('');
	let password = $state('');
	let token = $state('');
	let stay = $state(session.stays);
	const signIn = new PasswordSignIn();
	const submission = new Submission({ ...CODE_MESSAGES, 'wrong-password': 'The name or the password is wrong.' });
	/** The node refused the token that this tab had. */
	const hasEnded = $derived(session.signedIn && !signIn.needsCode && !submission.busy && submission.error === null);

	const onsubmit = submission.handler(async () => {
		if (!usesKey) await signIn.submit({ user: user.trim(), password });
		else if (!(await session.signIn(token.trim(), stay))) throw new Error('This token is wrong, has expired or was revoked.');
	});

	/** Apart from `submission`, so that a provider that hangs does not block the password. */
	const departing = new Submission();

	/** The tab leaves after the request, because it warns of leaving while one runs. */
	async function useProvider(): Promise<void> {
		let departure: OidcDeparture | undefined;
		await departing.run(async () => void (departure = await api.oidc.beginSignIn(session.needsFreshLogin())));
		if (departure) leaveForProvider(departure, 'sign-in');
		else submission.error = `Use your password for now. Signing in with ${provider} failed: ${departing.error}`;
	}

	function switchMethod(): void {
		usesKey = !usesKey;
		submission.error = null;
	}
</script>

{#snippet card()}
	<SignInCard title={usesKey || offersPassword ? 'Sign in' : 'No account yet'} {onsubmit}>
		{#if hasEnded}<p class="notice tone-warn"><Icon name="warn" />This device's access has expired or was revoked.</p>{/if}
		{#if usesKey}
			<p class="muted">Enter an access key, or run <code>kepler open</code> on a machine for a link. <GuideLink page="WEB" section="sign-in" text="Help" /></p>
			<label class="field"><span>Token or key</span><input data-first class="input mono" type="password" required autocomplete="current-password" bind:value={token} /></label>
			<StayChoice bind:stay />
		{:else if !offersPassword}
			<p>To set this cluster up, open the link that <code>kepler init</code> printed. A container writes it to its log.</p>
			<p class="muted">For a new link, run <code>kepler open</code> on the machine, or in its container.</p>
		{:else}
			<label class="field"><span>Name</span><input data-first class="input" required autocomplete="username" autocapitalize="off" spellcheck="false" oninput={() => signIn.reset()} bind:value={user} /></label>
			<label class="field"><span>Password</span><input class="input" type="password" required autocomplete="current-password" bind:value={password} /></label>
			{#if signIn.needsCode}<CodeField takesFocus bind:value={signIn.otp} />{/if}
			<p class="hint">You stay signed in until you sign out. Forgot your password? Ask the administrator. <GuideLink page="WEB" section="sign-in" text="Help" /></p>
		{/if}
		{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
		{#if usesKey || offersPassword}<button class="button primary" disabled={submission.busy}>{submission.busy ? 'Signing in…' : 'Sign in'}</button>{/if}
		{#if provider && offersPassword && !usesKey}
			<button type="button" class="button" disabled={departing.busy} onclick={() => void useProvider()}><span class="cut">Sign in with <span translate="no">{provider}</span></span></button>
		{/if}
		<button type="button" class="button bare" onclick={switchMethod}>{#if !usesKey}Use a key or token{:else if offersPassword}Use a name and password{:else}Back{/if}</button>
		{#if session.me && !session.signedIn}
			<button type="button" class="button" onclick={() => session.skipSignIn()}>Continue without signing in</button>
		{/if}
	</SignInCard>
{/snippet}

{#if hasUsers.value === null}<p class="muted">Loading…</p>
{:else}{#key usesKey}{@render card()}{/key}{/if}
