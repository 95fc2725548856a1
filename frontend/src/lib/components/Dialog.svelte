<!-- A modal dialog. The browser keeps the focus inside it. Escape and the cross call `onclose`. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import Icon from './Icon.svelte';
	import Sentence from './Sentence.svelte';

	interface Props {
		title: string;
		/** The name of a file, a folder or a person in the title. */
		subject?: string;
		onclose: () => void;
		wide?: boolean;
		/** Work is running that only this dialog reports on, so only its own buttons close it. */
		busy?: boolean;
		children: Snippet;
		actions?: Snippet;
		/** A link into the guide. */
		help?: Snippet;
	}
	const { title, subject = '', onclose, wide = false, busy = false, children, actions, help }: Props = $props();
	const id = $props.id();

	const dismiss = () => {
		if (!busy) onclose();
	};

	/** A drag between the dialog and its backdrop also ends in a click on the backdrop. */
	let isBackdropClick = false;
	const isOnBackdrop = (event: Event) => event.target === event.currentTarget;

	/** A stray click must not discard what was typed, or a secret that is shown only once. */
	function onclick({ currentTarget }: { currentTarget: HTMLDialogElement }): void {
		if (isBackdropClick && !currentTarget.querySelector('input, textarea, select, pre')) dismiss();
		isBackdropClick = false;
	}

	const modal = (dialog: HTMLDialogElement) => {
		const before = document.activeElement;
		dialog.showModal();
		// The browser would focus the cross.
		dialog.querySelector<HTMLElement>('[data-first]')?.focus();
		// Chromium closes a dialog on a second Escape even if the first was prevented.
		const reopen = () => dialog.showModal();
		dialog.addEventListener('close', reopen);
		return () => {
			dialog.removeEventListener('close', reopen);
			dialog.close();
			if (before instanceof HTMLElement && before.isConnected) before.focus();
		};
	};
</script>

<dialog
	{@attach modal}
	class:wide
	aria-labelledby="{id}-title"
	oncancel={(e) => {
		e.preventDefault();
		dismiss();
	}}
	onpointerdown={(event) => (isBackdropClick = isOnBackdrop(event))}
	onpointerup={(event) => (isBackdropClick &&= isOnBackdrop(event))}
	{onclick}
>
	<div class="inner">
		<header>
			<h2 id="{id}-title"><Sentence text={title} names={[subject]} /></h2>
			<button class="button bare square small" disabled={busy} onclick={onclose} aria-label="Close"><Icon name="cross" /></button>
			{#if help}<span class="help small">{@render help()}</span>{/if}
		</header>
		<div class="content">{@render children()}</div>
		{#if actions}<footer>{@render actions()}</footer>{/if}
	</div>
</dialog>

<style>
	dialog {
		width: min(480px, calc(100vw - 28px));
		max-height: calc(100dvh - 40px);
		padding: 0;
		border: 1px solid var(--line);
		border-radius: 14px;
		background: var(--surface);
		color: var(--text);
		box-shadow: var(--shadow-high);
	}
	dialog.wide {
		width: min(1080px, calc(100vw - 28px));
	}
	dialog::backdrop {
		background: rgb(10 14 22 / 45%);
	}
	.inner {
		display: flex;
		flex-direction: column;
		max-height: inherit;
	}
	header {
		display: flex;
		align-items: center;
		gap: 12px;
		padding: 14px 12px 4px 20px;
	}
	h2 {
		flex: 1;
		min-width: 0;
		font-size: 1.1rem;
		overflow-wrap: anywhere;
	}
	.content {
		padding: 10px 20px 18px;
		overflow-y: auto;
		display: grid;
		gap: 14px;
		min-width: 0;
	}
	footer {
		display: flex;
		flex-wrap: wrap;
		justify-content: flex-end;
		gap: 8px;
		padding: 12px 20px;
		border-top: 1px solid var(--line);
		background: var(--bg);
	}
	/* It follows the cross, which gets the first focus. */
	.help {
		order: 1;
	}
	header > .button {
		order: 2;
	}
</style>
