<!-- Turns automatic https on, or changes its name. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { isLoopback } from '$lib/format/links';
	import { live } from '$lib/state/live.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import Details from '../Details.svelte';
	import GuideLink from '../GuideLink.svelte';
	import SettingChange from '../SettingChange.svelte';
	import TextField from '../TextField.svelte';

	const { onclose }: { onclose: () => void } = $props();

	const machine = $derived(live.members.find(({ id }) => id === live.me));
	let name = $state('');
	let email = $state('');
	let directory = $state('');
	let directoryCa = $state('');

	const enable = () =>
		api.https.enable({
			name: name.trim().replace(/^https?:\/\/|\/$/gi, ''),
			email: email.trim() || null,
			directory: directory.trim() || null,
			directory_ca: directoryCa.trim() || null
		});
</script>

<ActionDialog title="Get a certificate" label="Order the certificate" action={enable} {onclose}>
	{#if machine?.http_port && !isLoopback(machine.addr)}
		<p>On your router, first forward TCP ports 443 and 80 to port {machine.http_port} of {machine.id} ({machine.addr}).</p>
	{:else if machine}
		<p>First open {machine.id} to the network, and forward TCP ports 443 and 80 to it.</p>
		<Details label="How to open it"><SettingChange machine={machine.id} name="HTTP_BIND_ADDR" value="0.0.0.0" /></Details>
	{/if}
	<TextField label="Public name" data-first required inputmode="url" placeholder="home.example.org" hint="A DNS name that leads to your home." bind:value={name} />
	<Details label="More options">
		<TextField label="Email for the authority" type="email" placeholder="Optional" bind:value={email} />
		<TextField label="URL of another authority's ACME directory" inputmode="url" bind:value={directory} />
		<label class="field"><span>Certificates to trust there, in PEM</span><textarea class="input mono" rows="3" placeholder="Those of the system" spellcheck="false" bind:value={directoryCa}></textarea></label>
	</Details>
	<label class="choice"><input type="checkbox" required />I accept the terms of service of {directory.trim() ? 'that authority' : "Let's Encrypt"}</label>
	{#snippet help()}<GuideLink page="HTTPS" section="get-a-certificate-automatically" text="Help" />{/snippet}
</ActionDialog>
