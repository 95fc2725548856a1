<!-- A dialog whose form runs one action. It closes on success, and shows the error otherwise. -->
<script lang="ts">
	import { untrack, type Snippet } from 'svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Dialog from './Dialog.svelte';
	import ErrorNotice from './ErrorNotice.svelte';

	interface Props {
		title: string;
		/** The text of the submit button. */
		label: string;
		danger?: boolean;
		disabled?: boolean;
		/** Replace the node's own, by kind of problem. */
		messages?: Record<string, string>;
		action: () => Promise<unknown>;
		onclose: () => void;
		children: Snippet;
		/** A link into the guide. */
		help?: Snippet;
	}
	const { title, label, danger = false, disabled = false, messages, action, onclose, children, help }: Props = $props();
	const id = $props.id();

	const submission = new Submission(untrack(() => messages));
	const onsubmit = submission.handler(async () => {
		await action();
		onclose();
	});
</script>

<Dialog {title} busy={submission.busy} {help} {onclose}>
	<form id="{id}-form" class="grid break" {onsubmit}>{@render children()}</form>
	<ErrorNotice text={submission.error} />
	{#snippet actions()}
		<button class="button" disabled={submission.busy} onclick={onclose}>Cancel</button>
		<button class="button {danger ? 'danger' : 'primary'}" form="{id}-form" disabled={disabled || submission.busy}>{label}</button>
	{/snippet}
</Dialog>
