<!-- The page of a welcome link: the user chooses a password, and lands in the home folder. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import { folderHref, visible } from '$lib/format/names';
	import { CODE_MESSAGES, PasswordSignIn } from '$lib/state/second-factor.svelte';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import CodeField from '../CodeField.svelte';
	import NewPassword from '../NewPassword.svelte';
	import SignInCard from './SignInCard.svelte';

	const { code, user }: { code: string; user: string } = $props();

	const SPENT = 'This link has expired or was already used. Sign in with your password, or ask for a new link.';

	let password = $state('');
	const signIn = new PasswordSignIn();
	const submission = new Submission({ ...CODE_MESSAGES, unauthorized: SPENT, 'wrong-password': SPENT });

	const onsubmit = submission.handler(async () => {
		if (!(await signIn.submit({ user, password, code }))) return;
		await session.learn();
		await goto(folderHref(session.startFolder), { replaceState: true });
	});
</script>

<SignInCard title="Welcome, {visible(user)}" {onsubmit}>
	<p class="muted break">Choose a password. With it and your name, you can sign in at {location.host} on any device.</p>
	{#if session.signedIn && !session.needed && !submission.busy}<p class="notice tone-warn">This browser is already signed in. Continuing replaces that sign-in.</p>{/if}
	<NewPassword {user} bind:value={password} />
	{#if signIn.needsCode}<CodeField takesFocus bind:value={signIn.otp} />{/if}
	{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
	<button class="button primary" disabled={submission.busy}>{submission.busy ? 'Signing in…' : 'Continue'}</button>
	<button type="button" class="button bare" onclick={() => void goto('/', { replaceState: true })}>I already have a password</button>
</SignInCard>
