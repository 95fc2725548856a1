<!-- A file as a friend sees it: what it is, a look at it, and a way to have it. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type Head } from '$lib/api';
	import { modified } from '$lib/format/meta';
	import { bytes, day } from '$lib/format/format';
	import { hasPreview } from '$lib/format/kind';
	import { shortName } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import { explain } from '$lib/state/explain';
	import { settings } from '$lib/state/settings.svelte';
	import FileDate from './FileDate.svelte';
	import FileIcon from './FileIcon.svelte';
	import Icon from './Icon.svelte';
	import Preview from './Preview.svelte';

	const { name }: { name: string } = $props();

	/** Null where there is no such file. */
	let head = $state.raw<Head | null | undefined>(undefined);
	let error = $state<string | null>(null);
	const date = $derived(modified({ attributes: head?.attributes, created_at: head?.modified ?? '' }));

	async function load() {
		error = null;
		try {
			head = await api.head(name);
		} catch (e) {
			error = explain(e);
		}
	}
	onMount(() => void load());
</script>

<svelte:head><title>{shortName(name)}</title></svelte:head>

<header class="top">
	<div class="what">
		<h1 class="break" translate="no">{shortName(name)}</h1>
		<p class="muted number" data-testid="size">{#if head}{bytes(head.size, settings.units)}, <FileDate {name} size={head.size} contentType={head.contentType} fallback={day(date)} />{:else}&nbsp;{/if}</p>
	</div>
	{#if head}<button class="button primary large" onclick={() => void download(name)}><Icon name="download" />Download</button>{/if}
</header>

{#if head}
	{#if hasPreview(name, head.size, head.contentType)}
		<section class="card" aria-label="Preview"><Preview {name} cid={head.cid} size={head.size} contentType={head.contentType} place="page" /></section>
	{:else}
		<div class="card empty"><FileIcon {name} contentType={head.contentType} size={40} /><p>There is no preview for this kind of file.</p></div>
	{/if}
{:else if head === null}
	<div class="card empty"><Icon name="search" size={32} /><strong>This file no longer exists</strong><p>Ask the person who sent you the link.</p></div>
{:else if error}
	<div class="card empty">
		<Icon name="warn" size={32} /><strong>It cannot be read now</strong>
		<p>{error}</p>
		<button class="button" onclick={() => void load()}>Try again</button>
	</div>
{/if}

<style>
	.what {
		display: grid;
		gap: 2px;
	}
	.large {
		min-height: 42px;
		padding: 0 20px;
	}
</style>
