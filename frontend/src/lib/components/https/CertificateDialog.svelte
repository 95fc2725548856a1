<!-- Turns automatic https on, or changes its name. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { isLoopback } from '$lib/format/links';
	import { live } from '$lib/state/live.svelte';
	import ActionDialog from '../ActionDialog.svelte';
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
		<p>First open the web UI of {machine.id} to the network, unless you have done so. Then forward TCP ports 443 and 80 to its port.</p>
		<SettingChange machine={machine.id} name="HTTP_BIND_ADDR" value="0.0.0.0" />
	{/if}
	<TextField label="Public name" data-first required inputmode="url" placeholder="home.example.org" hint="A DNS name that leads to your home, such as one from a dynamic DNS service." bind:value={name} />
	<TextField label="Email for the authority" type="email" placeholder="Optional" bind:value={email} />
	<details class="further">
		<summary>Use another authority</summary>
		<div class="grid">
			<TextField label="URL of its ACME directory" inputmode="url" bind:value={directory} />
			<label class="field"><span>Certificates to trust there, in PEM</span><textarea class="input mono" rows="3" placeholder="Those of the system" spellcheck="false" bind:value={directoryCa}></textarea></label>
		</div>
	</details>
	<label class="choice"><input type="checkbox" required />I accept the terms of service of {directory.trim() ? 'that authority' : "Let's Encrypt"}</label>
</ActionDialog>
