<!-- Edits a text file in place. If the file has changed meanwhile, it shows both texts and lets the user decide. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { isMarkdown } from '$lib/format/kind';
	import { fileHref, shortName } from '$lib/format/names';
	import { downloadBytes } from '$lib/state/download';
	import { drafts, type Draft } from '$lib/state/drafts.svelte';
	import { explain } from '$lib/state/explain';
	import { toasts } from '$lib/state/toasts.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import Markdown from './Markdown.svelte';

	const props: { draft: Draft; onsaved: () => void } = $props();
	// The page makes a new editor for each draft, and the prop is already gone when the editor is destroyed.
	// svelte-ignore state_referenced_locally
	const { draft, onsaved } = props;

	let busy = $state(false);
	let error = $state<string | null>(null);
	let previewing = $state(false);
	let discarding = $state(false);

	onMount(() => () => {
		if (drafts.get(draft.name) !== draft) return;
		if (!draft.isChanged) drafts.close(draft.name);
		else toasts.show(`Your changes to ${shortName(draft.name)} are not saved`, 'bad', { label: 'Keep editing', run: () => void goto(fileHref(draft.name)) });
	});

	async function attempt(action: () => Promise<void>): Promise<void> {
		if (busy) return;
		busy = true;
		error = null;
		try {
			await action();
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}

	const save = (write: () => Promise<boolean>): Promise<void> =>
		attempt(async () => {
			await write();
			onsaved();
		});

	const saveCopy = (): Promise<void> =>
		attempt(async () => {
			const name = await drafts.keepBoth(draft);
			toasts.show(`Saved your version as ${shortName(name)}`, 'good', undefined, shortName(name));
			await goto(fileHref(name));
		});

	function saveOnShortcut(event: KeyboardEvent): void {
		if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return;
		event.preventDefault();
		if (draft.isChanged && !draft.conflict) void save(() => draft.save());
	}

	const focus = (area: HTMLElement): void => area.focus({ preventScroll: true });
</script>

<svelte:window onkeydown={saveOnShortcut} />

<section class="card" aria-label="Editor">
	<header>
		<p class="muted cut" role="status">{busy ? 'Saving…' : draft.isChanged ? 'Not saved' : 'Saved'}</p>
		{#if isMarkdown(draft.name) && !draft.conflict}
			<button class="button small" aria-pressed={previewing} onclick={() => (previewing = !previewing)}><Icon name="eye" size={16} />Preview</button>
		{/if}
		<button class="button small" disabled={busy} onclick={() => (draft.isChanged ? (discarding = true) : drafts.close(draft.name))}>Close</button>
		{#if !draft.conflict}<button class="button small primary" disabled={busy || !draft.isChanged} onclick={() => void save(() => draft.save())}>Save</button>{/if}
	</header>

	{#if error}
		<div class="notice tone-bad" role="alert">
			<Icon name="warn" />
			<p>Saving failed: {error}. Your text is still here. <button class="link" onclick={() => downloadBytes(draft.name, draft.encodedForDownload())}>Download it</button></p>
		</div>
	{/if}
	{#if draft.conflict}
		{@const exists = draft.conflict.head !== null}
		<div class="notice tone-warn" role="alert" data-testid="edit-conflict">
			<Icon name="conflict" />
			<div class="grid">
				<p><strong>This file was {exists ? 'changed' : 'deleted or renamed'} while you were editing it.</strong> Your text is not saved yet, and nothing was overwritten.</p>
				<div class="row wrap">
					{#if exists}<button class="button small primary" disabled={busy} onclick={() => void saveCopy()}>Keep both</button>{/if}
					<button class="button small" disabled={busy} onclick={() => void save(() => draft.overwrite())}>{exists ? 'Replace it with my version' : 'Save it under this name again'}</button>
				</div>
			</div>
		</div>
	{/if}

	{#if previewing && !draft.conflict}
		<Markdown source={draft.text} />
	{:else}
		<div class="sides" class:two={!!draft.conflict?.head}>
			<label>
				<span class={draft.conflict ? 'label' : 'hidden'}>Your version</span>
				<textarea {@attach focus} class="mono" bind:value={draft.text} spellcheck="false" autocapitalize="off"></textarea>
			</label>
			{#if draft.conflict?.head}
				<label>
					<span class="label">The stored version</span>
					<textarea class="mono" readonly value={draft.conflict.text ?? ''} placeholder={draft.conflict.text === null ? 'It is too large to show, or not text in this encoding.' : ''}></textarea>
				</label>
			{/if}
		</div>
	{/if}
	{#if !draft.encoding.startsWith('utf-')}
		<p class="hint encoding">This file is read and saved as {draft.encoding}. If letters look wrong, close the editor and choose another encoding.</p>
	{/if}
</section>

{#if discarding}
	<Dialog title="Discard your changes?" onclose={() => (discarding = false)}>
		<p>Your changes to {shortName(draft.name)} are not saved.</p>
		{#snippet actions()}
			<button data-first class="button" onclick={() => (discarding = false)}>Keep editing</button>
			<button class="button danger" onclick={() => drafts.close(draft.name)}>Discard</button>
		{/snippet}
	</Dialog>
{/if}

<style>
	header {
		gap: 8px;
	}
	.notice {
		border-radius: 0;
	}
	.notice .grid {
		gap: 10px;
	}
	.notice .link {
		text-decoration: underline;
	}
	.encoding {
		padding: 8px 16px;
		border-top: 1px solid var(--line);
	}
	.sides {
		display: grid;
		gap: 1px;
		background: var(--line);
	}
	label {
		display: grid;
		background: var(--surface);
	}
	.label {
		padding: 8px 16px;
		border-bottom: 1px solid var(--line);
	}
	textarea {
		width: 100%;
		height: 62dvh;
		padding: 14px 16px;
		border: 0;
		background: none;
		font-family: var(--mono);
		font-size: 0.95rem;
		line-height: 1.55;
		resize: vertical;
		outline-offset: -2px;
	}
	textarea[readonly] {
		background: var(--sunken);
	}
	.two {
		grid-template-columns: repeat(auto-fit, minmax(min(100%, 320px), 1fr));
	}
	.two textarea {
		height: 40dvh;
	}
	@media (max-width: 760px) {
		/* Safari zooms into smaller text. */
		textarea {
			font-size: 16px;
		}
	}
</style>
