<!-- Asks for a name. -->
<script lang="ts" module>
	/** A full name that was tried, and why it failed. */
	export interface FailedAttempt {
		name: string;
		error: unknown;
	}
</script>

<script lang="ts">
	import { base, folder, refuse } from '$lib/format/names';
	import { explain } from '$lib/state/explain';
	import Dialog from './Dialog.svelte';

	interface Props {
		title: string;
		/** The full name to begin with. The field shows its last segment. */
		name: string;
		/** The folder of the new name, unless that starts with a slash. */
		within?: string;
		verb: string;
		attempt?: FailedAttempt | undefined;
		onname: (name: string) => Promise<void>;
		onclose: () => void;
	}
	const { title, name, within = folder(name), verb, attempt, onname, onclose }: Props = $props();
	const asTyped = (full: string) => (full.startsWith(within) ? full.slice(within.length) : `/${full}`);
	// svelte-ignore state_referenced_locally
	let value = $state(attempt ? asTyped(attempt.name) : base(name));
	let busy = $state(false);
	// svelte-ignore state_referenced_locally
	let error = $state(attempt ? explain(attempt.error) : null);
	// A phone's keyboard adds a space after a suggested word.
	const typed = $derived(value.trim());
	const chosen = $derived(typed.startsWith('/') ? typed.slice(1) : within + typed);
	const isUnchanged = $derived(typed === '' || chosen === name);
	const wrong = $derived(isUnchanged ? null : refuse(chosen));
	const hint = $derived(verb === 'Copy' ? 'The copy starts without earlier versions.' : 'Use slashes for subfolders.');
	const id = $props.id();

	async function submit(event: SubmitEvent) {
		event.preventDefault();
		if (isUnchanged || wrong) return;
		busy = true;
		error = null;
		try {
			await onname(chosen);
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}

	/** Selects the name without its extension. */
	const select = (event: FocusEvent & { currentTarget: HTMLInputElement }) => {
		const input = event.currentTarget;
		const dot = value.lastIndexOf('.');
		input.setSelectionRange(0, dot > 0 ? dot : value.length);
	};
</script>

<Dialog {title} {onclose}>
	<form id="{id}-form" onsubmit={submit} class="grid">
		<label class="field">
			<span>Name</span>
			<input data-first onfocus={select} class="input" bind:value spellcheck="false" autocomplete="off" aria-describedby="{id}-said" aria-invalid={!!wrong} />
		</label>
		<p id="{id}-said" class={wrong || error ? 'error' : 'hint'} role={error ? 'alert' : undefined}>
			{wrong ?? error ?? hint}
		</p>
	</form>
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={busy || isUnchanged || !!wrong}>{busy ? 'Working…' : verb}</button>
	{/snippet}
</Dialog>
