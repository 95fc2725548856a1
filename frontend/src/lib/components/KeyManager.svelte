<!-- Loads a list of keys or links, shows their details and revokes them. -->
<script lang="ts">
	import { onMount, type Snippet } from 'svelte';
	import type { CreatedKey, KeyInfo } from '$lib/api';
	import { ago, dateTime, plural } from '$lib/format/format';
	import { describeKey } from '$lib/format/grants';
	import type { KeyList } from '$lib/state/keys.svelte';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { isOwnLink } from '$lib/state/sharing.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { signOutWarning } from '$lib/state/unsaved';
	import Copy from './Copy.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import KeyTable from './KeyTable.svelte';
	import OwnLink from './OwnLink.svelte';

	const { list, empty }: { list: KeyList; empty: Snippet } = $props();

	/** A shorter list needs no filter. */
	const MIN_FILTERED = 8;

	let showing = $state.raw<KeyInfo | null>(null);
	let revoking = $state.raw<KeyInfo | null>(null);

	const KINDS: Record<KeyInfo['kind'], string> = { key: 'key', link: 'link', public: 'public grant' };
	const isThisDevice = (key: KeyInfo) => key.is_device && key.id === session.me?.id;
	const called = (key: KeyInfo) => (key.name ? `the ${key.is_device ? 'device' : KINDS[key.kind]} ${key.name}` : `this ${KINDS[key.kind]}`);

	onMount(() => {
		void list.load();
		return () => list.stop();
	});

	function onchange(link: CreatedKey): void {
		if (showing?.id === link.id) showing = { ...showing, expires: link.expires };
		void list.load();
	}

	async function revoke(key: KeyInfo) {
		revoking = null;
		try {
			await (isThisDevice(key) ? session.signOut() : list.revoke(key));
			toasts.show(`Revoked ${called(key)}`, 'good');
		} catch (error) {
			toasts.fail('Revoke', error);
		}
	}
</script>

{#if list.items.length > 0}
	{#if list.items.length >= MIN_FILTERED || list.filter !== '' || (list.more && !list.loading)}
		<div class="tools">
			<label class="search">
				<span class="hidden">Filter by name or folder</span>
				<input id="filter" class="input" type="search" placeholder="Filter by name or folder" bind:value={list.filter} autocomplete="off" />
			</label>
			<p class="hint number" role="status">{list.loading ? 'Reading… ' : ''}{plural(list.rows.length, 'entry', 'entries')}{list.more && !list.loading ? ' so far' : ''}</p>
			{#if list.more && !list.loading}<button class="button small" onclick={() => void list.readMore()}>Read more</button>{/if}
		</div>
	{/if}
	{#if list.rows.length > 0}
		<KeyTable {list} onshow={(key) => (showing = key)} onrevoke={(key) => (revoking = key)} />
	{:else}
		<div class="empty"><Icon name="search" size={30} /><strong>No key or link is called “{list.filter}”</strong></div>
	{/if}
{:else if list.error}
	<div class="empty">
		<Icon name="warn" size={30} /><strong>The list cannot be read now</strong>
		<p>{list.error}</p>
		<button class="button" onclick={() => void list.load()}>Try again</button>
	</div>
{:else if list.loading}
	<div class="empty"><p>Loading…</p></div>
{:else}
	<div class="empty" data-testid="no-keys">{@render empty()}</div>
{/if}

{#if showing}
	{@const key = showing}
	<Dialog title={key.name || KINDS[key.kind]} onclose={() => (showing = null)}>
		<dl class="facts">
			<dt>May</dt>
			<dd><ul>{#each describeKey(key) as line (line)}<li>{line}</li>{/each}</ul></dd>
			{#if key.has_password}<dt>Password</dt><dd>required</dd>{/if}
			<dt>Ends</dt>
			<dd>{key.expires ? dateTime(key.expires) : 'never'}</dd>
			<dt>Last used</dt>
			<dd>{key.last_used ? `${ago(key.last_used, live.now)} (${dateTime(key.last_used)})` : 'not yet'}</dd>
			<dt>Made</dt>
			<dd>{dateTime(key.created_at)} <span class="muted">by {list.maker(key)}</span></dd>
			{#if !session.user || key.kind !== 'link'}
				<dt>Id</dt>
				<dd class="row"><code>{key.id}</code><Copy text={key.id} label="Copy the id" /></dd>
			{/if}
		</dl>
		{#if isOwnLink(key)}<OwnLink id={key.id} {onchange} />{/if}
		{#snippet actions()}
			<button class="button" onclick={() => (showing = null)}>Close</button>
			<button class="button danger" onclick={() => ([showing, revoking] = [null, key])}><Icon name="trash" />Revoke…</button>
		{/snippet}
	</Dialog>
{/if}

{#if revoking}
	{@const key = revoking}
	{@const warning = isThisDevice(key) && signOutWarning()}
	<Dialog title="Revoke {called(key)}?" onclose={() => (revoking = null)}>
		<p>It stops working within about a second. This cannot be undone.</p>
		{#if warning}<p class="break">This signs you out. {warning}</p>{/if}
		{#snippet actions()}
			<button class="button" onclick={() => (revoking = null)}>Cancel</button>
			<button class="button danger" onclick={() => void revoke(key)}><Icon name="trash" />Revoke</button>
		{/snippet}
	</Dialog>
{/if}

<style>
	.tools {
		display: flex;
		flex-wrap: wrap;
		align-items: center;
		gap: 8px 16px;
		min-height: 54px;
		padding: 8px 16px;
		border-bottom: 1px solid var(--line);
	}
	.search {
		flex: 0 1 300px;
	}
	@media (max-width: 760px) {
		.search {
			flex: 1 1 100%;
		}
	}
</style>
