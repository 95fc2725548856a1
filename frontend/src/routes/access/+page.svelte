<!-- The keys of devices and programs, and share links. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import type { KeyInfo } from '$lib/api';
	import Copy from '$lib/components/Copy.svelte';
	import Dialog from '$lib/components/Dialog.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import KeyTable from '$lib/components/KeyTable.svelte';
	import NewKeyDialog from '$lib/components/NewKeyDialog.svelte';
	import PhoneDialog from '$lib/components/PhoneDialog.svelte';
	import { ago, dateTime, plural } from '$lib/format/format';
	import { describe } from '$lib/format/grants';
	import { KeyList } from '$lib/state/keys.svelte';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';

	const list = new KeyList();
	let making = $state(false);
	let signingIn = $state(false);
	let showing = $state.raw<KeyInfo | null>(null);
	let revoking = $state.raw<KeyInfo | null>(null);

	const KINDS: Record<KeyInfo['kind'], string> = { key: 'key', link: 'link', public: 'public grant' };
	const called = (key: KeyInfo) => (key.name ? `the ${KINDS[key.kind]} ${key.name}` : `this ${KINDS[key.kind]}`);

	onMount(() => {
		void list.load();
		return () => list.stop();
	});

	async function revoke(key: KeyInfo) {
		revoking = null;
		try {
			await list.revoke(key);
			toasts.show(`Revoked ${called(key)}`, 'good');
		} catch (error) {
			toasts.fail('Revoke', error);
		}
	}
</script>

<svelte:head><title>Access · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>Access</h1>
		{#if session.signsInDevices}<button class="button" onclick={() => (signingIn = true)}><Icon name="phone" />Sign in a phone</button>{/if}
		{#if session.managesKeys}<button class="button primary" onclick={() => (making = true)}><Icon name="plus" />New key</button>{/if}
	</header>
	<p class="muted intro">Keys give devices and programs access. {#if session.managesKeys}To create a link, use <strong>Share…</strong> on a file or folder.{:else}Your key may not create share links or other keys; an administrator can give you one that may.{/if} Each has only the permissions listed here.</p>

	<section class="card">
		{#if list.items.length > 0}
			<div class="tools">
				<label class="search">
					<span class="hidden">Filter by name or folder</span>
					<input id="filter" class="input" type="search" placeholder="Filter by name or folder" bind:value={list.filter} autocomplete="off" />
				</label>
				<p class="hint number" role="status">{list.loading ? 'Reading… ' : ''}{plural(list.rows.length, 'entry', 'entries')}{list.more && !list.loading ? ' so far' : ''}</p>
				{#if list.more && !list.loading}<button class="button small" onclick={() => void list.readMore()}>Read more</button>{/if}
			</div>
			{#if list.rows.length > 0}
				<KeyTable {list} onshow={(key) => (showing = key)} onrevoke={(key) => (revoking = key)} />
			{:else}
				<div class="empty"><Icon name="search" size={30} /><strong>No key or link is called “{list.filter}”</strong></div>
			{/if}
		{:else if list.error}
			<div class="empty">
				<Icon name="warn" size={30} /><strong>The keys cannot be read now</strong>
				<p>{list.error}</p>
				<button class="button" onclick={() => void list.load()}>Try again</button>
			</div>
		{:else if list.loading}
			<div class="empty"><p>Loading…</p></div>
		{:else}
			<div class="empty" data-testid="no-keys">
				<Icon name="key" size={34} />
				{#if session.managesKeys}
					<strong>No keys and no links yet</strong>
					<p>Create a key for each device or program, so that you can revoke one without affecting the others.</p>
				{:else}
					<strong>You have not signed in another device</strong>
				{/if}
			</div>
		{/if}
	</section>
</div>

{#if making}<NewKeyDialog onmade={() => void list.load()} onclose={() => (making = false)} />{/if}

{#if signingIn}<PhoneDialog onsignedin={() => void list.load()} onclose={() => (signingIn = false)} />{/if}

{#if showing}
	{@const key = showing}
	<Dialog title={key.name || KINDS[key.kind]} onclose={() => (showing = null)}>
		<dl class="facts">
			<dt>May</dt>
			<dd><ul>{#each describe(key.grants) as line (line)}<li>{line}</li>{/each}</ul></dd>
			{#if key.has_password}<dt>Password</dt><dd>required</dd>{/if}
			<dt>Ends</dt>
			<dd>{key.expires ? dateTime(key.expires) : 'never'}</dd>
			<dt>Last used</dt>
			<dd>{key.last_used ? `${ago(key.last_used, live.now)} (${dateTime(key.last_used)})` : 'not yet'}</dd>
			<dt>Made</dt>
			<dd>{dateTime(key.created_at)} <span class="muted">by {list.maker(key)}</span></dd>
			<dt>Id</dt>
			<dd class="row"><code>{key.id}</code><Copy text={key.id} label="Copy the id" /></dd>
		</dl>
		{#snippet actions()}
			<button class="button" onclick={() => (showing = null)}>Close</button>
			<button class="button danger" onclick={() => ([showing, revoking] = [null, key])}><Icon name="trash" />Revoke…</button>
		{/snippet}
	</Dialog>
{/if}

{#if revoking}
	{@const key = revoking}
	<Dialog title="Revoke {called(key)}?" onclose={() => (revoking = null)}>
		<p>It stops working within about a second. This cannot be undone.</p>
		{#snippet actions()}
			<button class="button" onclick={() => (revoking = null)}>Cancel</button>
			<button class="button danger" onclick={() => void revoke(key)}><Icon name="trash" />Revoke</button>
		{/snippet}
	</Dialog>
{/if}

<style>
	.intro {
		max-width: 90ch;
	}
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
