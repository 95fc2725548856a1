<!-- The steps that connect a phone, a drive and a synchronized folder. -->
<script lang="ts">
	import { shellWord } from '$lib/format/names';
	import { DOWNLOADS_URL } from '$lib/release';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { session } from '$lib/state/session.svelte';
	import AppKeyDialog from './account/AppKeyDialog.svelte';
	import GuideLink from './GuideLink.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import PhoneDialog from './PhoneDialog.svelte';
	import ReachNotice from './ReachNotice.svelte';
	import Secret from './Secret.svelte';

	let dialog = $state<'phone' | 'key' | null>(null);
	const onclose = () => (dialog = null);

	const origin = $derived(session.deviceOrigin);
	const dav = $derived(`${origin}/dav/`);
	const userFlag = $derived(session.user ? ` --user ${shellWord(session.user.name)}` : '');
	const syncCommands = $derived(`kepler login ${shellWord(session.programOrigin)}${userFlag}\nkepler sync --two-way --install Documents ${shellWord(`kepler:${session.startFolder}Documents`)}`);
</script>

{#snippet heading(icon: IconName, title: string)}
	<header><h2 class="row"><Icon name={icon} size={20} />{title}</h2></header>
{/snippet}

{#snippet credentials()}
	{#if session.user}<button class="link" onclick={() => (dialog = 'key')}>Get a user name and password</button> for it.
	{:else if !session.signedIn}Leave the name and password empty, or type anything.
	{:else}The name and password are the id and secret of {#if session.managesKeys}<a href="/access">an access key</a>{:else}your key{/if}.{/if}
{/snippet}

<ReachNotice url={origin} />

<div class="grid devices">
	<section class="card">
		{@render heading('phone', 'A phone or tablet')}
		<div class="body grid">
			<p>Open <strong class="break">{origin}</strong> in its browser, and choose <em>Add to Home Screen</em>.</p>
			{#if session.signedIn && session.signsInDevices}<p><button class="button primary" onclick={() => (dialog = 'phone')}>Sign it in with a QR code</button></p>{/if}
			<p class="break">To upload photos automatically, give {dav} to a WebDAV app such as PhotoSync or FolderSync. {@render credentials()}</p>
		</div>
	</section>
	<section class="card">
		{@render heading('laptop', 'A drive on Windows')}
		<div class="body grid">
			<p>In File Explorer, right-click <em>This PC</em> and choose <em>Map network drive</em>.</p>
			{#if origin.startsWith('https:') || !session.signedIn}
				<Secret label="Folder" text={dav} />
				<p>{@render credentials()}</p>
			{:else}
				<p class="muted">Windows sends passwords only over https. {#if session.operates}<a href={OWNER_PAGES.https}>Turn it on first.</a>{:else}Ask the administrator to turn it on.{/if}</p>
			{/if}
		</div>
	</section>
	<section class="card">
		{@render heading('laptop', 'A drive on a Mac or Linux')}
		<div class="body grid">
			<p>In the Finder, choose <em>Go</em>, then <em>Connect to Server</em>.</p>
			<Secret label="Server address" text={dav} />
			<p>{@render credentials()}</p>
			<p class="hint break">GNOME Files takes {dav.replace('http', 'dav')}, and Dolphin {dav.replace('http', 'webdav')}.</p>
		</div>
	</section>
	<section class="card">
		{@render heading('retry', 'A synchronized folder')}
		<div class="body grid">
			<p>The files stay on your computer too, so you can work offline. Install the <code>kepler</code> program, and run this in your home directory.</p>
			<Secret label="Commands" text={syncCommands} />
			<p class="hint">
				{#if DOWNLOADS_URL}<a href={DOWNLOADS_URL} target="_blank" rel="noopener noreferrer">Download the program</a> for your system.
				{:else if session.isMember}Ask the administrator for the program.
				{:else}For Linux, the program is in the KeplerFS package. For Windows or a Mac, <GuideLink page="CLIENTS" section="build-it" text="build it" />.{/if}
			</p>
		</div>
	</section>
</div>

{#if dialog === 'phone'}<PhoneDialog {onclose} />
{:else if dialog === 'key'}<AppKeyDialog {onclose} />{/if}

<style>
	h2 :global(svg) {
		color: var(--accent);
	}
	.devices section :global(pre) {
		word-break: normal;
		overflow-wrap: anywhere;
	}
	a,
	.link {
		text-decoration: underline;
	}
	@media (min-width: 1101px) {
		.devices {
			grid-template-columns: 1fr 1fr;
		}
	}
</style>
