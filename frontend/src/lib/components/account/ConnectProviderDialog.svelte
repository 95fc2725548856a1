<!-- Asks for the user's password and second factor, and then sends the browser to the sign-in provider. -->
<script lang="ts">
	import { api, ApiError, type OidcDeparture } from '$lib/api';
	import { leaveForProvider } from '$lib/state/provider-visit';
	import { CODE_MESSAGES } from '$lib/state/second-factor.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import CodeField from '../CodeField.svelte';
	import TextField from '../TextField.svelte';

	const { provider, onclose }: { provider: string; onclose: () => void } = $props();

	const proof = $state({ password: '', otp: '' });
	let needsCode = $state(false);
	let departure: OidcDeparture | null = null;

	async function begin(): Promise<void> {
		try {
			departure = await api.oidc.beginConnection(proof);
		} catch (error) {
			needsCode ||= error instanceof ApiError && error.kind === 'code-required';
			throw error;
		}
	}

	/** The dialog calls this before its action has ended, and until then the tab would warn of leaving. */
	function close(): void {
		if (departure) setTimeout(leaveForProvider, 0, departure, 'connect');
		onclose();
	}
</script>

<ActionDialog title="Connect {provider}" label="Continue" messages={CODE_MESSAGES} action={begin} onclose={close}>
	<p>You sign in there next. From then on, that account alone opens your files, without your password or second factor here.</p>
	<TextField data-first label="Your KeplerFS password" type="password" autocomplete="current-password" required bind:value={proof.password} />
	{#if needsCode}<CodeField takesFocus bind:value={proof.otp} />{/if}
</ActionDialog>
