<!-- A user's own account: folders, password, second factor, provider, devices and apps. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import AppKeyDialog from '$lib/components/account/AppKeyDialog.svelte';
	import KeySession from '$lib/components/account/KeySession.svelte';
	import PasswordDialog from '$lib/components/account/PasswordDialog.svelte';
	import ProviderConnection from '$lib/components/account/ProviderConnection.svelte';
	import SecondFactor from '$lib/components/account/SecondFactor.svelte';
	import Appearance from '$lib/components/Appearance.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import KeyManager from '$lib/components/KeyManager.svelte';
	import SignOutDialog from '$lib/components/people/SignOutDialog.svelte';
	import PhoneDialog from '$lib/components/PhoneDialog.svelte';
	import QuotaMeter from '$lib/components/QuotaMeter.svelte';
	import SignOutButton from '$lib/components/signin/SignOutButton.svelte';
	import SyncList from '$lib/components/SyncList.svelte';
	import { describe } from '$lib/format/grants';
	import { KeyList } from '$lib/state/keys.svelte';
	import { quotas } from '$lib/state/quotas.svelte';
	import { session } from '$lib/state/session.svelte';
	import { toasts } from '$lib/state/toasts.svelte';

	const name = $derived(session.user?.name ?? '');
	const list = new KeyList(({ kind, user }) => kind === 'key' && user === name);
	let dialog = $state<'password' | 'device' | 'app' | 'sign-out' | null>(null);
	let closedDialogs = $state(0);

	onMount(() => void quotas.load());

	function onclose(): void {
		dialog = null;
		closedDialogs += 1;
		void list.load();
	}

	function signOut(): void {
		session.signOut().catch(() => toasts.show('You are signed out here, but the store has not confirmed it. If this device stays listed, revoke it from another one.', 'bad'));
		void goto('/');
	}
</script>

<svelte:head><title>Account · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>Account</h1>
		<GuideLink page="WEB" text="Help" />
		{#if session.user}<SignOutButton onsignout={signOut} />{/if}
	</header>

	{#if session.user}
		<section class="card">
			<header><h2 class="cut" translate="no">{name}</h2><button class="button small" onclick={() => (dialog = 'password')}>Change password</button></header>
			{#each quotas.above(session.startFolder) as quota (quota.folder)}<QuotaMeter {quota} />{/each}
			<ul class="body muted break" aria-label="Permissions">{#each describe(session.me?.grants ?? []) as line (line)}<li>{line}</li>{/each}</ul>
		</section>

		<SecondFactor user={name} />
		<!-- A sign-out of the other devices ends the connection. -->
		{#key closedDialogs}<ProviderConnection user={name} />{/key}

		<section class="card">
			<header><h2>Devices and apps</h2><a href="/connect">How to connect</a></header>
			<KeyManager {list}>{#snippet empty()}<strong>No devices</strong>{/snippet}</KeyManager>
			<div class="body row wrap">
				<button class="button" onclick={() => (dialog = 'device')}><Icon name="phone" />Sign in another device</button>
				<button class="button" onclick={() => (dialog = 'app')}><Icon name="key" />Connect an app</button>
				<button class="button" onclick={() => (dialog = 'sign-out')}><Icon name="lock" />Sign out everywhere else…</button>
			</div>
		</section>

		<SyncList user={name} />
	{:else}
		<KeySession />
	{/if}

	<section class="card">
		<header><h2>This browser</h2><GuideLink page="WEB-UI" section="keyboard" text="Keyboard shortcuts" /></header>
		<div class="body grid"><Appearance /></div>
	</section>
</div>

{#if dialog === 'password'}<PasswordDialog user={name} {onclose} />
{:else if dialog === 'device'}<PhoneDialog onsignedin={() => void list.load()} {onclose} />
{:else if dialog === 'sign-out'}<SignOutDialog {onclose} />
{:else if dialog === 'app'}<AppKeyDialog {onclose} />{/if}
