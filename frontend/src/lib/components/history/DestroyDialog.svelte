<!-- Confirms something that cannot be undone, and shows its progress and what it had to leave. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import type { Outcome, Progress } from '$lib/api';
	import { explain } from '$lib/state/explain';
	import Dialog from '../Dialog.svelte';
	import Icon from '../Icon.svelte';
	import Problems from './Problems.svelte';

	interface Props {
		title: string;
		destroy: (onProgress: (progress: Progress) => void) => Promise<Outcome | void>;
		onchange: () => void;
		onclose: () => void;
		children: Snippet;
	}
	const { title, destroy, onchange, onclose, children }: Props = $props();

	let progress = $state.raw<Progress | null>(null);
	let outcome = $state.raw<Outcome | null>(null);
	let error = $state<string | null>(null);

	async function confirm() {
		[progress, outcome, error] = [{ done: 0, total: 0 }, null, null];
		try {
			outcome = (await destroy((now) => (progress = now))) ?? null;
		} catch (e) {
			error = explain(e);
		}
		progress = null;
		onchange();
		if (error === null && !outcome?.failed) onclose();
	}
</script>

<Dialog {title} busy={progress !== null} {onclose}>
	<p class="break">{@render children()} <strong>This cannot be undone.</strong></p>
	{#if progress}<progress aria-label="Deleting" max={progress.total || 1} value={progress.done}></progress>{/if}
	{#if outcome?.failed}<Problems problems={outcome.problems} failed={outcome.failed} verb="deleted" />{/if}
	{#if error}<p class="error break" role="alert">{error}</p>{/if}
	{#snippet actions()}
		<button class="button" disabled={progress !== null} onclick={onclose}>{outcome || error ? 'Close' : 'Cancel'}</button>
		<button class="button danger" disabled={progress !== null} onclick={() => void confirm()}><Icon name="trash" />{progress ? 'Deleting…' : 'Delete for ever'}</button>
	{/snippet}
</Dialog>
