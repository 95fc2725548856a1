<!-- Makes a one-time link that signs another device in with a key of its own, and shows it as a QR code. -->
<script lang="ts">
	import { api, type CreatedSignIn } from '$lib/api';
	import { duration } from '$lib/format/format';
	import { describe, grant, managesKeys } from '$lib/format/grants';
	import { signInAddress } from '$lib/format/links';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import ScannableLink from './ScannableLink.svelte';

	const { onsignedin, onclose }: { onsignedin?: () => void; onclose: () => void } = $props();
	const id = $props.id();

	const POLL_MS = 2_000;
	const own = session.me?.grants ?? [];
	/** The same files as the user's, without the right to manage keys or the cluster. */
	const filesOnly = own.flatMap((one) => (one.right === 'admin' ? grant('write', one.on) : [one]));

	let name = $state('Phone');
	let manages = $state(false);
	let made = $state.raw<CreatedSignIn | null>(null);
	let isSignedIn = $state(false);
	/** The operator's key opens every file, so passing it on takes an explicit choice. */
	let asksForOwner = $state(session.operates && !session.user);
	const submission = new Submission();

	const grants = $derived(manages ? own : filesOnly);
	const address = $derived(made ? signInAddress(session.deviceOrigin, made.code) : '');
	/** The node's clock decides when the code expires. */
	const secondsLeft = $derived(made ? (Date.parse(made.expires) - live.now) / 1000 - (live.offset ?? 0) : 0);
	const isWaiting = $derived(made !== null && !isSignedIn && secondsLeft > 0);

	const make = submission.handler(async () => {
		made = await api.access.createSignIn(name.trim(), session.user ? undefined : grants, session.localOrigin !== null);
	});

	$effect(() => {
		if (!made || !isWaiting) return;
		const keyId = made.id;
		const timer = setInterval(async () => {
			// A failed poll is repeated.
			if (!(await api.access.exists(keyId).catch(() => false))) return;
			isSignedIn = true;
			onsignedin?.();
		}, POLL_MS);
		return () => clearInterval(timer);
	});

	const cancel = () =>
		submission.run(async () => {
			if (made) await api.access.cancelSignIn(made.id);
			onclose();
		});
</script>

<!-- An unused code is listed nowhere, so it outlives the dialog only on request. -->
<Dialog title={session.user ? 'Sign in another device' : 'Sign in a phone'} onclose={() => (isWaiting ? void cancel() : onclose())}>
	{#if asksForOwner}
		<p>Add the phone's owner as a person, with a folder of their own. Otherwise the phone gets every file, including other people's.</p>
	{:else if isSignedIn}
		<p class="notice tone-good" role="status"><Icon name="check" />{name.trim()} is signed in. To sign it out, revoke it under {session.user ? 'Account' : 'Access'}.</p>
	{:else if isWaiting}
		<p>Scan this with the phone's camera, or open the link there. <span class="number">Keep it private. It works once, for {duration(secondsLeft)}.</span></p>
		<ScannableLink url={address} label="Sign-in link" />
	{:else}
		<form id="{id}-form" class="grid" onsubmit={make}>
			{#if made}<p class="notice tone-warn" role="status"><Icon name="wait" />The code has expired. Create a new one.</p>{/if}
			<label class="field"><span>Name of the device</span><input data-first class="input" bind:value={name} maxlength="100" required autocomplete="off" /></label>
			{#if session.user}
				<p class="muted">It will be signed in as {session.user.name}, and may do all that you may.</p>
			{:else}
				{#if managesKeys(own)}<label class="choice"><input type="checkbox" bind:checked={manages} />It may also manage everything that I may</label>{/if}
				<ul class="muted" aria-label="Permissions">{#each describe(grants) as line (line)}<li>{line}</li>{/each}</ul>
			{/if}
		</form>
	{/if}
	{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
	{#snippet actions()}
		{#if asksForOwner}
			<button class="button" onclick={() => (asksForOwner = false)}>Give it every file…</button>
			<a data-first class="button primary" href="/people?add">Add a person</a>
		{:else if isSignedIn}
			<button class="button primary" onclick={onclose}>Done</button>
		{:else if isWaiting}
			<button class="button" onclick={() => void cancel()}>Cancel the code</button>
			<button class="button primary" onclick={onclose}>Close and keep it valid</button>
		{:else}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button primary" form="{id}-form" disabled={submission.busy}>{submission.busy ? 'Creating…' : 'Show the code'}</button>
		{/if}
	{/snippet}
</Dialog>
