<!-- Asks the holder of a link for its password. -->
<script lang="ts">
	import { api, ApiError } from '$lib/api';
	import { duration } from '$lib/format/format';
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
	let busy = $state(false);
	let error = $state<string | null>(null);

	async function onsubmit(event: SubmitEvent): Promise<void> {
		event.preventDefault();
		busy = true;
		error = null;
		try {
			onunlocked(await api.access.unlock(key, password));
		} catch (e) {
			if (e instanceof ApiError && e.kind === 'unauthorized') onended();
			else error = explain(e);
		}
		busy = false;
	}

	function explain(error: unknown): string {
		if (error instanceof ApiError && error.kind === 'wrong-password') return 'This password is wrong.';
		if (error instanceof ApiError && error.status === 429) return `Too many attempts. Try again in ${duration(error.retryAfter ?? 60)}.`;
		return error instanceof Error ? error.message : String(error);
	}

	const focus = (input: HTMLElement): void => input.focus();
</script>

<form class="card" {onsubmit} data-testid="link-password">
	<span class="muted"><Icon name="lock" size={36} /></span>
	<h1>This link needs a password</h1>
	<p class="muted">Ask the sender if you do not have it.</p>
	<label class="field">
		<span>Password</span>
		<input {@attach focus} class="input" type="password" required maxlength="256" autocomplete="off" bind:value={password} aria-invalid={error !== null} />
	</label>
	{#if error}<p class="error" role="alert">{error}</p>{/if}
	<button class="button primary" disabled={busy}>{busy ? 'Opening…' : 'Open'}</button>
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
