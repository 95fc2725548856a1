<!-- The recipient of an e-mail alert, and the account that sends it. -->
<script lang="ts">
	import type { EmailForm } from '$lib/format/alerts';
	import Details from '../Details.svelte';

	let { form = $bindable() }: { form: EmailForm } = $props();
	const id = $props.id();
</script>

<div class="field">
	<label class="label" for="{id}-to">Send to</label>
	<input id="{id}-to" class="input" inputmode="email" required autocomplete="email" autocapitalize="off" spellcheck="false" bind:value={form.to} />
</div>
<div class="field">
	<label class="label" for="{id}-server">Mail server</label>
	<input id="{id}-server" class="input" required autocomplete="off" autocapitalize="off" spellcheck="false" placeholder="smtp.example.org" aria-describedby="{id}-port" bind:value={form.server} />
	<p id="{id}-port" class="hint">Add <code>:PORT</code> unless it is 587.</p>
</div>
<div class="field">
	<label class="label" for="{id}-password">Mail password</label>
	<input id="{id}-password" class="input" type="password" autocomplete="new-password" aria-describedby="{id}-secret" bind:value={form.password} />
	<p id="{id}-secret" class="hint">Many providers need an app password.</p>
</div>
<Details label="Send from another account">
	<div class="field">
		<label class="label" for="{id}-from">Sender's address</label>
		<input id="{id}-from" class="input" inputmode="email" autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={form.from} />
	</div>
	<div class="field">
		<label class="label" for="{id}-user">User name, if it is not that address</label>
		<input id="{id}-user" class="input" autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={form.user} />
	</div>
</Details>
