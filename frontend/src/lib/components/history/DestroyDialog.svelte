<!-- Confirms something that cannot be undone, and shows its progress and what it had to leave. The node may ask for the password. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import { api, ApiError, type Outcome, type Progress } from '$lib/api';
	import { keptNames } from '$lib/format/history';
	import { quotas } from '$lib/state/quotas.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { work } from '$lib/state/work.svelte';
	import Details from '../Details.svelte';
	import Dialog from '../Dialog.svelte';
	import Icon from '../Icon.svelte';
	import Problems from './Problems.svelte';

	interface Props {
		title: string;
		/** The name in the title. */
		subject?: string;
		destroy: (onProgress: (progress: Progress) => void) => Promise<Outcome | void>;
		onchange: () => void;
		onclose: () => void;
		children: Snippet;
		details?: Snippet;
	}
	const { title, subject = '', destroy, onchange, onclose, children, details }: Props = $props();
	const id = $props.id();

	let progress = $state.raw<Progress | null>(null);
	let outcome = $state.raw<Outcome | null>(null);
	/** Null unless the node has asked for it. */
	let password = $state<string | null>(null);
	const submission = new Submission({ 'wrong-password': 'The password is wrong.' });

	const onsubmit = submission.handler(async () => {
		progress = null;
		outcome = null;
		if (password !== null) await api.users.confirmPassword(password);
		password = null;
		try {
			outcome = (await work.track({ title: 'Deleting for ever' }, () => destroy((now) => (progress = now)))) ?? null;
		} catch (error) {
			if (!(error instanceof ApiError && error.kind === 'confirm-password')) throw error;
			password = '';
			return;
		} finally {
			onchange();
			void quotas.load();
		}
		if (outcome?.kept.size) toasts.show(keptNames(outcome.kept));
		if (!outcome?.failed) onclose();
	});

	const focus = (element: HTMLElement) => element.focus();
</script>

<Dialog {title} {subject} busy={submission.busy} {onclose}>
	<form id="{id}-form" class="grid" {onsubmit}>
		<p class="break">{@render children()} <strong>This cannot be undone.</strong></p>
		{#if details}<Details>{@render details()}</Details>{/if}
		{#if password !== null}
			<label class="field">
				<span>Enter your password to confirm</span>
				<input {@attach focus} class="input" type="password" required autocomplete="current-password" bind:value={password} />
			</label>
		{/if}
	</form>
	{#if submission.busy}<progress aria-label="Deleting" max={progress?.total || 1} value={progress?.done ?? 0}></progress>{/if}
	{#if outcome?.failed}<Problems problems={outcome.problems} failed={outcome.failed} verb="deleted" />{/if}
	{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
	{#snippet actions()}
		<button class="button" disabled={submission.busy} onclick={onclose}>{outcome || submission.error ? 'Close' : 'Cancel'}</button>
		<button class="button danger" form="{id}-form" disabled={submission.busy}><Icon name="trash" />{submission.busy ? 'Deleting…' : 'Delete for ever'}</button>
	{/snippet}
</Dialog>
