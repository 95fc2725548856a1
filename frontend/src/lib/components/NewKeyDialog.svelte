<!-- Makes a key for a device or a program, and shows its secret once. -->
<script lang="ts">
	import { api, type CreatedKey } from '$lib/api';
	import type { Choice } from '$lib/format/grants';
	import { rightsOf, rowProblem, toGrants, type PermissionRow } from '$lib/format/permissions';
	import { keySnippets } from '$lib/format/snippets';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Details from './Details.svelte';
	import Dialog from './Dialog.svelte';
	import EndChooser from './EndChooser.svelte';
	import GuideLink from './GuideLink.svelte';
	import Icon from './Icon.svelte';
	import PermissionRows from './PermissionRows.svelte';
	import Secret from './Secret.svelte';

	const { onmade, onclose }: { onmade: () => void; onclose: () => void } = $props();
	const id = $props.id();

	const CHOICES: [Choice, string][] = [
		['read', 'Read'],
		['write', 'Read and write'],
		['share', 'Read, write and share'],
		['exchange', 'Read, and add new files'],
		['drop', 'Only add new files'],
		['admin', 'Everything, including creating keys']
	];
	/** What whoever makes the key may hand out at most, where that is less than all. */
	const own = session.may('admin', '') ? '' : (session.me?.grants.find(({ right }) => right === 'admin')?.on ?? '');

	let name = $state('');
	let rows = $state<PermissionRow[]>([{ rights: rightsOf('write'), on: own, original: own || '/' }]);
	let ends = $state(0);
	let made = $state.raw<CreatedKey | null>(null);
	const submission = new Submission();

	const make = submission.handler(async () => {
		made = await api.access.create({ name: name.trim(), kind: 'key', grants: toGrants(rows), ...(ends > 0 ? { expires_in_secs: ends } : {}) });
		onmade();
	});
</script>

<Dialog title={made ? `The key ${name.trim()}` : 'New key'} {onclose}>
	{#if made}
		<p><strong>Copy it now:</strong> it is shown only once.</p>
		{#if made.id.startsWith('KPATHOME')}<p class="muted">Works at home only.</p>{/if}
		<Secret label="Key for the web UI" text="{made.id}.{made.secret ?? ''}" />
		<Details label="For programs and S3 apps">
			{#each keySnippets(session.programOrigin, made.id, made.secret ?? '') as { title, code } (title)}<Secret label={title} text={code} />{/each}
		</Details>
	{:else}
		<form id="{id}-form" onsubmit={make} class="grid">
			<label class="field">
				<span>Name</span>
				<input data-first class="input" bind:value={name} maxlength="100" required autocomplete="off" placeholder="What it is for: phone, backups…" />
			</label>
			<PermissionRows legend="Permissions" choices={CHOICES} bind:rows />
			<EndChooser bind:value={ends} />
			{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
		</form>
	{/if}
	{#snippet help()}<GuideLink page="ACCESS" section="create-a-key" text="Help" />{/snippet}
	{#snippet actions()}
		{#if made}
			<button class="button primary" onclick={onclose}>Done</button>
		{:else}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button primary" form="{id}-form" disabled={submission.busy || rowProblem(rows) !== null}><Icon name="key" />{submission.busy ? 'Creating…' : 'Create key'}</button>
		{/if}
	{/snippet}
</Dialog>

<style>
	.grid {
		gap: 18px;
	}
</style>
