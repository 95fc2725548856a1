<!-- Changes the user's own password. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Dialog from '../Dialog.svelte';
	import NewPassword from '../NewPassword.svelte';
	import SignOutEffects from '../people/SignOutEffects.svelte';

	const { user, onclose }: { user: string; onclose: () => void } = $props();
	const id = $props.id();

	const change = $state({ current: '', new: '', sign_out_others: false });
	const submission = new Submission({ 'wrong-password': 'The current password is wrong.' });

	const onsubmit = submission.handler(async () => {
		await api.users.changePassword(change);
		toasts.show('Password changed', 'good');
		onclose();
	});
</script>

<Dialog title="Change password" {onclose}>
	<form id="{id}-form" class="grid" {onsubmit}>
		<label class="field"><span>Current password</span><input data-first class="input" type="password" required autocomplete="current-password" bind:value={change.current} /></label>
		<NewPassword {user} bind:value={change.new} />
		<label class="choice"><input type="checkbox" bind:checked={change.sign_out_others} />Sign out my other devices and apps</label>
		{#if change.sign_out_others}<SignOutEffects />{/if}
		{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
	</form>
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={submission.busy}>Save</button>
	{/snippet}
</Dialog>
