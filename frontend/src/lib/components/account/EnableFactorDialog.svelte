<!-- Connects an authenticator app. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { Remote } from '$lib/state/remote.svelte';
	import { CODE_MESSAGES } from '$lib/state/second-factor.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import Details from '../Details.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Loaded from '../Loaded.svelte';
	import QrCode from '../QrCode.svelte';
	import Secret from '../Secret.svelte';
	import TextField from '../TextField.svelte';

	const { onenabled, onclose }: { onenabled: (recoveryCodes: string[]) => void; onclose: () => void } = $props();

	const seed = new Remote(api.secondFactors.createSeed);
	const proof = $state({ password: '', otp: '' });

	onMount(() => seed.start());

	const inGroupsOfFour = (secret: string): string => secret.replace(/.{4}(?=.)/g, '$& ');

	async function action(): Promise<void> {
		if (seed.value) onenabled(await api.secondFactors.enable({ ...proof, secret: seed.value.secret }));
	}
</script>

<ActionDialog title="Turn on the second factor" label="Turn on" disabled={!seed.value} messages={CODE_MESSAGES} {action} {onclose}>
	<Loaded remote={seed}>
		{#snippet children({ secret, uri })}
			<p>Scan this with an authenticator app, or <a class="app" href={uri}>open the app on this device</a>.</p>
			<div class="qr"><QrCode text={uri} label="QR code of the setup key" /></div>
			<Details label="Type a key instead"><Secret label="Setup key" text={inGroupsOfFour(secret)} /></Details>
			<TextField label="Your password" type="password" autocomplete="current-password" required bind:value={proof.password} />
			<TextField label="Code from your authenticator app" inputmode="numeric" autocomplete="one-time-code" required bind:value={proof.otp} />
		{/snippet}
	</Loaded>
	{#snippet help()}<GuideLink page="PEOPLE" section="add-a-second-factor" text="Help" />{/snippet}
</ActionDialog>

<style>
	.app {
		text-decoration: underline;
	}
	/* Leaves room for both fields on a phone. */
	.qr {
		width: 200px;
		margin: 0 auto;
	}
</style>
