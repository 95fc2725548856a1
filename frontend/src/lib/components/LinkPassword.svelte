<!-- Asks the holder of a link for its password. -->
<script lang="ts">
	import { api, ApiError } from '$lib/api';
	import { Submission } from '$lib/state/submission.svelte';
	import Icon from './Icon.svelte';

	interface Props {
		/** The link's own key. */
		key: string;
		/** Receives the token that opens the link. */
		onunlocked: (token: string) => void;
		onended: () => void;
	}
	const { key, onunlocked, onended }: Props = $props();

	let password = $state('');
	const submission = new Submission({ 'wrong-password': 'This password is wrong.' });

	const onsubmit = submission.handler(async () => {
		try {
			onunlocked(await api.access.unlock(key, password));
		} catch (error) {
			if (!(error instanceof ApiError && error.kind === 'unauthorized')) throw error;
			onended();
		}
	});

	const focus = (input: HTMLElement): void => input.focus();
</script>

<form class="card" {onsubmit} data-testid="link-password">
	<span class="muted"><Icon name="lock" size={36} /></span>
	<h1>This link needs a password</h1>
	<p class="muted">Ask the sender if you do not have it.</p>
	<label class="field">
		<span>Password</span>
		<input {@attach focus} class="input" type="password" required maxlength="256" autocomplete="off" bind:value={password} aria-invalid={submission.error !== null} />
	</label>
	{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
	<button class="button primary" disabled={submission.busy}>{submission.busy ? 'Opening…' : 'Open'}</button>
</form>

<style>
	form {
		display: grid;
		gap: 14px;
		width: min(400px, 100%);
		margin: 8vh auto 0;
		padding: 30px;
	}
</style>
