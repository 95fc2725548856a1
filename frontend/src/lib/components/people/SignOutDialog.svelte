<!-- Signs a user out on every device but this one. -->
<script lang="ts">
	import { api, type UserInfo } from '$lib/api';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Dialog from '../Dialog.svelte';
	import SignOutEffects from './SignOutEffects.svelte';

	interface Props {
		/** Absent for the signed-in user. */
		user?: UserInfo;
		onclose: () => void;
	}
	const { user, onclose }: Props = $props();

	const submission = new Submission();
	const onclick = submission.handler(async () => {
		await api.users.signOutEverywhere({ user: user?.name, keep_this_device: true });
		toasts.show(user ? `${user.name} is signed out everywhere` : 'You are signed out everywhere else', 'good');
		onclose();
	});
</script>

<Dialog title={user ? `Sign ${user.name} out everywhere?` : 'Sign out everywhere else?'} busy={submission.busy} {onclose}>
	<p>{user ? 'Their' : 'Your other'} devices must sign in again, and apps need new keys. The password and share links keep working.</p>
	<SignOutEffects {user} />
	{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button danger" disabled={submission.busy} {onclick}>Sign out everywhere</button>
	{/snippet}
</Dialog>
