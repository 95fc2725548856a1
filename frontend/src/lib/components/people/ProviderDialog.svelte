<!-- Sets the sign-in provider. -->
<script lang="ts">
	import { untrack } from 'svelte';
	import { api, type OidcStatus } from '$lib/api';
	import ActionDialog from '../ActionDialog.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Secret from '../Secret.svelte';
	import TextField from '../TextField.svelte';

	const { status, onclose }: { status: OidcStatus; onclose: () => void } = $props();

	const provider = $state(untrack(() => ({ issuer: status.issuer ?? '', client_id: status.client_id ?? '', client_secret: '' })));
	const issuerHint = $derived(status.connections.length > 0 ? 'With another issuer, everyone must connect again.' : undefined);
</script>

<ActionDialog title="Sign-in provider" label="Save" action={() => api.oidc.set(provider)} {onclose}>
	{#snippet help()}<GuideLink page="PEOPLE" section="sign-in-through-your-own-provider" text="Help" />{/snippet}
	<p>Create a client with this address at your provider.</p>
	<Secret label="Redirect address" text={status.redirect_url ?? ''} />
	<TextField data-first label="Issuer" placeholder="https://auth.example.org" inputmode="url" hint={issuerHint} required bind:value={provider.issuer} />
	<TextField label="Client id" required bind:value={provider.client_id} />
	<TextField label="Client secret" type="password" autocomplete="new-password" required bind:value={provider.client_secret} />
</ActionDialog>
