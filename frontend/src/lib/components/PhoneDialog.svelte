<!-- Makes a one-time link that signs another device in with a key of its own, and shows it as a QR code. -->
<script lang="ts">
	import { api, type CreatedSignIn } from '$lib/api';
	import { duration } from '$lib/format/format';
	import { describe, grant, managesKeys } from '$lib/format/grants';
	import { isLoopback, signInAddress } from '$lib/format/links';
	import { copyText } from '$lib/state/clipboard';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import QrCode from './QrCode.svelte';

	const { onsignedin, onclose }: { onsignedin: () => void; onclose: () => void } = $props();
	const id = $props.id();

	const POLL_MS = 2_000;
	const own = session.me?.grants ?? [];
	/** The same files as the user's, without the right to manage keys or the cluster. */
	const filesOnly = own.flatMap((one) => (one.right === 'admin' ? grant('write', one.on) : [one]));

	let name = $state('Phone');
	let manages = $state(false);
	let busy = $state(false);
	let copied = $state(false);
	let error = $state<string | null>(null);
	let made = $state.raw<CreatedSignIn | null>(null);
	let isSignedIn = $state(false);

	const grants = $derived(manages ? own : filesOnly);
	const address = $derived(made ? signInAddress(session.publicOrigin, made.code) : '');
	/** The node's clock decides when the code expires. */
	const secondsLeft = $derived(made ? (Date.parse(made.expires) - live.now) / 1000 - (live.offset ?? 0) : 0);
	const isWaiting = $derived(made !== null && !isSignedIn && secondsLeft > 0);

	async function make(event: Event): Promise<void> {
		event.preventDefault();
		busy = true;
		error = null;
		try {
			made = await api.access.createSignIn(name.trim(), grants);
			copied = false;
		} catch (e) {
			error = e instanceof Error ? e.message : String(e);
		}
		busy = false;
	}

	$effect(() => {
		if (!made || !isWaiting) return;
		const keyId = made.id;
		const timer = setInterval(async () => {
			// A failed poll is repeated.
			if (!(await api.access.exists(keyId).catch(() => false))) return;
			isSignedIn = true;
			onsignedin();
		}, POLL_MS);
		return () => clearInterval(timer);
	});

	async function cancel(): Promise<void> {
		try {
			if (made) await api.access.cancelSignIn(made.id);
			onclose();
		} catch (e) {
			error = e instanceof Error ? e.message : String(e);
		}
	}
</script>

<!-- An unused code is listed nowhere, so it outlives the dialog only on request. -->
<Dialog title="Sign in a phone" onclose={() => (isWaiting ? void cancel() : onclose())}>
	{#if isSignedIn}
		<p class="notice tone-good" role="status"><Icon name="check" />{name.trim()} is signed in. To sign it out from here, revoke its key on the Access page.</p>
	{:else if isWaiting}
		<p>Scan this code with the phone's camera, or open the link on any other device.</p>
		<QrCode text={address} label="QR code of the sign-in link" />
		<div class="row">
			<input class="input mono" readonly value={address} aria-label="Sign-in link" onfocus={(event) => event.currentTarget.select()} />
			<button class="button" onclick={async () => (copied = await copyText(address))}><Icon name={copied ? 'check' : 'copy'} />{copied ? 'Copied' : 'Copy'}</button>
		</div>
		{#if isLoopback(new URL(address).hostname)}
			<p class="notice tone-warn"><Icon name="warn" />A phone cannot reach {new URL(address).host}. Set HTTP_BIND_ADDR on the node and open this page by its network address, or set PUBLIC_URL.</p>
		{/if}
		<p class="muted number">It works once, for another {duration(secondsLeft)}. Keep it private until it is used.</p>
	{:else}
		<form id="{id}-form" class="grid" onsubmit={make}>
			{#if made}<p class="notice tone-warn" role="status"><Icon name="wait" />The code has expired. Create a new one.</p>{/if}
			<p>The phone scans a code and gets a key of its own, which you can revoke if the phone is lost.</p>
			<label class="field"><span>Name of the device</span><input data-first class="input" bind:value={name} maxlength="100" required autocomplete="off" /></label>
			{#if managesKeys(own)}<label class="choice"><input type="checkbox" bind:checked={manages} />It may also create share links and keys, and do all else that I may</label>{/if}
			<ul class="muted" aria-label="Permissions">{#each describe(grants) as line (line)}<li>{line}</li>{/each}</ul>
		</form>
	{/if}
	{#if error}<p class="error" role="alert">{error}</p>{/if}
	{#snippet actions()}
		{#if isSignedIn}
			<button class="button primary" onclick={onclose}>Done</button>
		{:else if isWaiting}
			<button class="button" onclick={() => void cancel()}>Cancel the code</button>
			<button class="button primary" onclick={onclose}>Close and keep it valid</button>
		{:else}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button primary" form="{id}-form" disabled={busy}>{busy ? 'Creating…' : 'Show the code'}</button>
		{/if}
	{/snippet}
</Dialog>
