<!-- The files that were shared with the installed app. Any site can post them, so nothing is uploaded before a folder is chosen. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { bytes, plural } from '$lib/format/format';
	import { folderHref, visible } from '$lib/format/names';
	import type { Picked } from '$lib/state/dropped';
	import { inbox, MAX_SHARED_FILES } from '$lib/state/inbox';
	import { receive } from '$lib/state/receiving';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Loaded from './Loaded.svelte';
	import MoveDialog from './MoveDialog.svelte';
	import Notice from './Notice.svelte';

	/** `failure` is the worker's word for why it kept nothing. */
	const { failure }: { failure: string } = $props();

	const shared = new Remote(inbox.read);
	let isChoosing = $state(false);
	onMount(() => shared.start());

	function refusal(files: Picked[]): string | null {
		if (failure === 'too-large') return 'You can share at most 1 GiB at once. For more, use Upload in a folder.';
		if (failure !== '') return 'This device could not keep the files, and may be full. Use Upload in a folder instead.';
		if (files.length > MAX_SHARED_FILES) return `You can share at most ${plural(MAX_SHARED_FILES, 'file')} at once. For more, use Upload in a folder.`;
		return null;
	}

	async function leave(prefix: string): Promise<void> {
		await inbox.clear().catch((error: unknown) => toasts.fail('Clear the shared files', error));
		await goto(folderHref(prefix), { replaceState: true });
	}

	function upload(prefix: string, files: Picked[]): void {
		isChoosing = false;
		receive(prefix, files);
		void leave(prefix);
	}
</script>

<svelte:head><title>Shared files · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top"><h1>Upload shared files</h1></header>
	<Loaded remote={shared}>
		{#snippet children(files)}
			{@const why = refusal(files)}
			{#if why || files.length === 0}
				<Notice tone={why ? 'bad' : 'info'} text={why ?? 'No files are waiting. Share them again from the other app.'} />
				<p><button class="button" onclick={() => leave(session.startFolder)}>Open your files</button></p>
			{:else}
				<p class="row wrap">
					<button class="button primary" disabled={!session.me} onclick={() => (isChoosing = true)}>Choose a folder…</button>
					<button class="button" onclick={() => leave(session.startFolder)}>Discard</button>
				</p>
				<ul class="card card-rows" aria-label="Shared files">
					{#each files as { file, path }, index (index)}
						<li class="row spread"><span class="break" translate="no">{visible(path)}</span><span class="muted size">{bytes(file.size, settings.units)}</span></li>
					{/each}
				</ul>
				{#if isChoosing}
					<MoveDialog how="upload" names={files.map(({ path }) => session.startFolder + path)} onchoose={(prefix) => upload(prefix, files)} onclose={() => (isChoosing = false)} />
				{/if}
			{/if}
		{/snippet}
	</Loaded>
</div>

<style>
	.page {
		max-width: 760px;
	}
	.size {
		flex: none;
	}
</style>
