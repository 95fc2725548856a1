<!-- Makes a key for a device or a program, and shows its secret once. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type CreatedKey } from '$lib/api';
	import { dateTime } from '$lib/format/format';
	import { grant, type Choice } from '$lib/format/grants';
	import { refuse } from '$lib/format/names';
	import { keySnippets } from '$lib/format/snippets';
	import { session } from '$lib/state/session.svelte';
	import Dialog from './Dialog.svelte';
	import EndChooser from './EndChooser.svelte';
	import Icon from './Icon.svelte';
	import Secret from './Secret.svelte';

	const { onmade, onclose }: { onmade: () => void; onclose: () => void } = $props();
	const id = $props.id();

	const CHOICES: [Choice, string][] = [
		['read', 'Read'],
		['write', 'Read and write'],
		['exchange', 'Read, and add new files'],
		['drop', 'Only add new files'],
		['admin', 'Everything, including creating keys']
	];
	/** What whoever makes the key may hand out at most, where that is less than all. */
	const own = session.may('admin', '') ? '' : (session.me?.grants.find(({ right }) => right === 'admin')?.on ?? '');

	let name = $state('');
	let rights = $state<{ choice: Choice; on: string }[]>([{ choice: 'write', on: own }]);
	let ends = $state(0);
	let busy = $state(false);
	let error = $state<string | null>(null);
	let made = $state.raw<CreatedKey | null>(null);
	let folders = $state.raw<string[]>([]);

	/** A folder as grants name it, however it was written; empty for everything. */
	const folderOf = (text: string): string => {
		const inner = text.trim().replace(/^\/+|\/+$/g, '');
		return inner === '' ? '' : `${inner}/`;
	};
	const wrong = $derived(rights.map(({ on }) => (folderOf(on) === '' ? null : refuse(folderOf(on).slice(0, -1)))).find((fault) => fault !== null) ?? null);

	onMount(() => {
		api.list({ delimiter: '/', limit: 1000 }).then(
			(page) => (folders = page.prefixes ?? []),
			// They are only proposed.
			() => {}
		);
	});

	async function make(event: SubmitEvent) {
		event.preventDefault();
		if (wrong) return;
		busy = true;
		error = null;
		try {
			made = await api.access.create({
				name: name.trim(),
				kind: 'key',
				grants: rights.flatMap(({ choice, on }) => grant(choice, own !== '' && !own.endsWith('/') ? own : folderOf(on))),
				...(ends > 0 ? { expires_in_secs: ends } : {})
			});
			onmade();
		} catch (e) {
			error = e instanceof Error ? e.message : String(e);
		}
		busy = false;
	}
</script>

<Dialog title={made ? `The key ${name.trim()}` : 'New key'} {onclose}>
	{#if made}
		<p class="notice tone-warn"><Icon name="warn" />Copy it now: the secret is shown only once.</p>
		<Secret label="Key for the web UI" text="{made.id}.{made.secret ?? ''}" />
		{#each keySnippets(location.origin, made.id, made.secret ?? '') as { title, code } (title)}<Secret label={title} text={code} />{/each}
		<p class="muted">{made.expires ? `It expires on ${dateTime(made.expires)}.` : 'It does not expire.'} The id and the secret are also the access key and the secret key of S3 clients.</p>
	{:else}
		<form id="{id}-form" onsubmit={make} class="grid">
			<label class="field">
				<span>Name</span>
				<input data-first class="input" bind:value={name} maxlength="100" required autocomplete="off" placeholder="What it is for: phone, backups…" />
			</label>
			<fieldset>
				<legend class="label">Permissions</legend>
				{#each rights as right, at (right)}
					<div class="right">
						<select class="select" bind:value={right.choice} aria-label="Permission">
							{#each CHOICES as [value, label] (value)}<option {value}>{label}</option>{/each}
						</select>
						<input class="input" bind:value={right.on} list="{id}-folders" aria-label="In the folder" placeholder="in all folders" spellcheck="false" autocomplete="off" />
						{#if rights.length > 1}
							<button type="button" class="button bare square" aria-label="Remove this permission" onclick={() => (rights = rights.toSpliced(at, 1))}><Icon name="cross" size={16} /></button>
						{/if}
					</div>
				{/each}
				<datalist id="{id}-folders">{#each folders as folder (folder)}<option value={folder}></option>{/each}</datalist>
				{#if rights.length < 32}
					<div><button type="button" class="button small" onclick={() => rights.push({ choice: 'read', on: '' })}><Icon name="plus" size={16} />Another folder</button></div>
				{/if}
			</fieldset>
			<EndChooser bind:value={ends} />
			{#if wrong || error}<p class="error" role="alert">{wrong ?? error}</p>{/if}
		</form>
	{/if}
	{#snippet actions()}
		{#if made}
			<button class="button primary" onclick={onclose}>Done</button>
		{:else}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button primary" form="{id}-form" disabled={busy || !!wrong}><Icon name="key" />{busy ? 'Creating…' : 'Create key'}</button>
		{/if}
	{/snippet}
</Dialog>

<style>
	.right {
		display: flex;
		gap: 8px;
	}
	.right .select {
		flex: 0 1 190px;
		min-width: 0;
	}
	.right .input {
		flex: 1;
	}
	.grid {
		gap: 18px;
	}
</style>
