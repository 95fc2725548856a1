<!-- Asks for a folder to move, copy or upload things to: one goes through the folders as on the page, or makes a new one. -->
<script lang="ts">
	import { api, ApiError } from '$lib/api';
	import { plural } from '$lib/format/format';
	import { crumbs, folder, refuse, shortName, visible } from '$lib/format/names';
	import { isSystemFile } from '$lib/format/system-files';
	import { storedForm } from '$lib/state/existing';
	import { explain } from '$lib/state/explain';
	import { into, type How } from '$lib/state/placing';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import SystemFilesSwitch from './SystemFilesSwitch.svelte';

	interface Props {
		names: string[];
		how: How | 'upload';
		onchoose: (to: string) => void;
		onclose: () => void;
	}
	const { names, how, onchoose, onclose }: Props = $props();
	/** Pages of a thousand entries that are looked through for folders. */
	const MOST_PAGES = 10;

	// svelte-ignore state_referenced_locally
	let at = $state(folder(names[0] ?? ''));
	let folders = $state.raw<string[]>([]);
	let said = $state<string | null>(null);
	let fresh = $state('');
	const wrong = $derived(fresh === '' ? null : refuse(at + fresh));
	const verb = $derived({ move: 'Move', copy: 'Copy', upload: 'Upload' }[how]);
	const isWritable = $derived(session.may('add', at));
	const isTarget = $derived(isWritable && (how === 'upload' || into(names, at).length > 0));

	$effect(() => {
		const abort = new AbortController();
		void read(at, abort.signal);
		return () => abort.abort();
	});

	async function read(prefix: string, signal: AbortSignal) {
		said = 'Reading…';
		folders = [];
		try {
			let after: string | null = null;
			for (let page = 0; page < MOST_PAGES; page += 1) {
				const found: Awaited<ReturnType<typeof api.list>> = await api.list({ prefix, delimiter: '/', after, limit: 1000 }, signal);
				folders = [...folders, ...(found.prefixes ?? []).filter((name) => !names.includes(name))];
				after = found.next ?? null;
				if (after === null) break;
			}
			said = after !== null ? 'There may be more.' : folders.length ? null : 'No folders in here.';
		} catch (error) {
			if (!signal.aborted) said = explain(error);
		}
	}

	async function make(event: SubmitEvent) {
		event.preventDefault();
		if (fresh === '' || wrong) return;
		let name = `${at}${fresh}/`;
		try {
			name = await storedForm(name);
			await api.folders.make(name);
		} catch (error) {
			// It is there already: that is as good.
			if (!(error instanceof ApiError && error.status === 412)) {
				said = explain(error);
				return;
			}
		}
		fresh = '';
		at = name;
	}
</script>

<Dialog title="{verb} {names.length === 1 ? shortName(names[0] ?? '') : plural(names.length, 'entry', 'entries')} to…" subject={names.length === 1 ? shortName(names[0] ?? '') : ''} {onclose}>
	<nav aria-label="Parent folders">
		<ol class="row wrap">
			<li><button class="link" onclick={() => (at = '')}>Files</button></li>
			{#each crumbs(at) as crumb (crumb.prefix)}
				<li><button class="link" translate="no" aria-current={crumb.prefix === at ? 'location' : undefined} onclick={() => (at = crumb.prefix)}>{visible(crumb.label)}</button></li>
			{/each}
		</ol>
	</nav>
	<ul>
		{#each folders.filter((name) => settings.shows(name, at)) as name (name)}
			<li><button class="button bare" onclick={() => (at = name)}><Icon name="folder" /><span class="cut" translate="no">{shortName(name)}</span></button></li>
		{/each}
	</ul>
	<SystemFilesSwitch count={folders.filter((name) => isSystemFile(name, at)).length} noun="system folder" />
	<p class="hint" role="status">{said ?? ''}</p>
	<form class="row" onsubmit={make}>
		<label class="grow"><span class="hidden">New folder in here</span><input class="input" placeholder="New folder in here" bind:value={fresh} spellcheck="false" autocomplete="off" aria-invalid={!!wrong} /></label>
		<button class="button" disabled={fresh === '' || !!wrong || !isWritable}>Make</button>
	</form>
	{#if wrong}<p class="error">{wrong}</p>{/if}
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" disabled={!isTarget} onclick={() => onchoose(at)}><span class="cut">{verb} to {shortName(at) || 'Files'}</span></button>
	{/snippet}
</Dialog>

<style>
	ol {
		gap: 0 6px;
	}
	ol li + li::before {
		content: '/';
		margin-right: 6px;
		color: var(--muted);
	}
	ul {
		display: grid;
		align-content: start;
		min-height: 76px;
		max-height: 260px;
		overflow-y: auto;
	}
	ul .button {
		width: 100%;
		justify-content: flex-start;
		min-width: 0;
	}
	ul :global(svg) {
		color: var(--accent);
	}
	.grow {
		flex: 1;
	}
</style>
