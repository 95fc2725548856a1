<!-- The page of a one-time sign-in link. The user has to confirm, so a link preview or a stranger's link does not sign in. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import { api } from '$lib/api';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import NodeText from '../NodeText.svelte';
	import SignInCard from './SignInCard.svelte';
	import StayChoice from './StayChoice.svelte';

	const { code }: { code: string } = $props();

	const isSetup = location.pathname === OWNER_PAGES.setup;
	const remedy = isSetup ? 'Sign in with your account, or run `kepler open` on the machine for a new link.' : 'Create a new one on the other device.';
	const SPENT = `This sign-in link has expired or was already used. ${remedy}`;

	let token: string | undefined;
	let stay = $state(true);
	const submission = new Submission({ unauthorized: SPENT });
	const leave = () => goto(isSetup ? OWNER_PAGES.setup : '/files/', { replaceState: true });

	const onsubmit = submission.handler(async () => {
		// The code works once, so a second attempt uses the token that it gave.
		token ??= await api.access.redeemSignIn(code);
		if (!(await session.signIn(token, stay))) throw new Error(SPENT);
		await leave();
	});
</script>

<SignInCard title={isSetup ? 'Welcome' : 'Sign in on this device?'} {onsubmit}>
	<p class="muted">
		This link signs you in to {isSetup ? 'set up the new cluster' : 'the files'} at {location.host}.
		It works once.{session.signedIn ? ' It replaces the key that this browser uses now.' : ''}
	</p>
	<StayChoice bind:stay />
	{#if submission.error}<p class="error" role="alert"><NodeText text={submission.error} /></p>{/if}
	<button class="button primary" disabled={submission.busy}>{#if submission.busy}Signing in…{:else if isSetup}Start the set-up{:else}Sign in{/if}</button>
	<button type="button" class="button" onclick={() => void leave()}>{isSetup && submission.error ? 'Sign in' : 'Cancel'}</button>
</SignInCard>
