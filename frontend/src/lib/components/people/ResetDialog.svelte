<!-- Makes a welcome link for a user who has a password, and offers to sign them out everywhere. -->
<script lang="ts">
	import { api, type UserInfo, type Welcome } from '$lib/api';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Dialog from '../Dialog.svelte';
	import SignOutEffects from './SignOutEffects.svelte';

	const { user, onsaved, onclose }: { user: UserInfo; onsaved: (welcome: Welcome) => void; onclose: () => void } = $props();

	let signsOut = $state(false);
	const submission = new Submission();
	const onclick = submission.handler(async () => {
		if (signsOut) await api.users.signOutEverywhere({ user: user.name, forget_password: true, keep_this_device: true });
		onsaved(await api.users.createWelcome(user.name));
	});
</script>

<Dialog title="Reset the password of {user.name}" busy={submission.busy} {onclose}>
	<p class="break">You get a welcome link, with which {user.name} chooses a new password.</p>
	{#if user.name === session.user?.name}
		<p class="hint">If you lost a device, change your password under Account instead.</p>
	{:else}
		<label class="choice"><input type="checkbox" bind:checked={signsOut} />Sign out everywhere, and end the old password now</label>
		<p class="hint">For a lost device or a stolen password. Apps then need new keys.</p>
		{#if signsOut}<SignOutEffects {user} />{/if}
	{/if}
	{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" disabled={submission.busy} {onclick}>Create link</button>
	{/snippet}
</Dialog>
