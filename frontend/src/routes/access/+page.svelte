<!-- The keys of devices and programs, and share links. -->
<script lang="ts">
	import EndedLinks from '$lib/components/EndedLinks.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import KeyManager from '$lib/components/KeyManager.svelte';
	import NewKeyDialog from '$lib/components/NewKeyDialog.svelte';
	import PhoneDialog from '$lib/components/PhoneDialog.svelte';
	import SyncList from '$lib/components/SyncList.svelte';
	import { KeyList } from '$lib/state/keys.svelte';
	import { session } from '$lib/state/session.svelte';

	const list = new KeyList();
	let making = $state(false);
	let signingIn = $state(false);
</script>

<svelte:head><title>Access · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>Access</h1>
		<GuideLink page="ACCESS" text="Help" />
		{#if session.signsInDevices}<button class="button" onclick={() => (signingIn = true)}><Icon name="phone" />Sign in a phone</button>{/if}
		{#if session.managesKeys}<button class="button primary" onclick={() => (making = true)}><Icon name="plus" />New key</button>{/if}
	</header>
	<p class="muted intro">Keys give devices and <a href="/connect">programs</a> access. {#if !session.shares}Your key may not create links or other keys.{/if}</p>

	<SyncList />

	<section class="card">
		<KeyManager {list}>
			{#snippet empty()}
				<Icon name="key" size={34} />
				{#if session.managesKeys}
					<strong>No keys and no links yet</strong>
					<p>Create a key for each device or program, so that you can revoke one without affecting the others.</p>
				{:else}
					<strong>You have not signed in another device</strong>
				{/if}
			{/snippet}
		</KeyManager>
	</section>
	{#if session.shares}<EndedLinks onmade={() => void list.load()} />{/if}
</div>

{#if making}<NewKeyDialog onmade={() => void list.load()} onclose={() => (making = false)} />{/if}

{#if signingIn}<PhoneDialog onsignedin={() => void list.load()} onclose={() => (signingIn = false)} />{/if}

<style>
	.intro {
		max-width: 90ch;
	}
</style>
