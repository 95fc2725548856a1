<!-- Signs a user out on every device but this one. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Dialog from '../Dialog.svelte';

	interface Props {
		/** Absent for the signed-in user. */
		user?: string;
		onclose: () => void;
	}
	const { user, onclose }: Props = $props();

	const submission = new Submission();
	const onclick = submission.handler(async () => {
		await api.users.signOutEverywhere({ user, keep_this_device: true });
		toasts.show(user ? `${user} is signed out everywhere` : 'You are signed out everywhere else', 'good');
		onclose();
	});
</script>

<Dialog title={user ? `Sign ${user} out everywhere?` : 'Sign out everywhere else?'} busy={submission.busy} {onclose}>
	<p>{user ? 'Their' : 'Your other'} devices must sign in again, and apps need new keys. The password and share links keep working.</p>
	{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button danger" disabled={submission.busy} {onclick}>Sign out everywhere</button>
	{/snippet}
</Dialog>
