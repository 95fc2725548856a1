<!-- Turns the user's own second factor off. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { CODE_MESSAGES } from '$lib/state/second-factor.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import CodeField from '../CodeField.svelte';
	import TextField from '../TextField.svelte';

	const { onclose }: { onclose: () => void } = $props();

	const proof = $state({ password: '', otp: '' });
</script>

<ActionDialog title="Turn off the second factor" label="Turn off" danger messages={CODE_MESSAGES} action={() => api.secondFactors.disable(proof)} {onclose}>
	<p>Your password alone will sign you in, and your recovery codes stop working.</p>
	<TextField data-first label="Your password" type="password" autocomplete="current-password" required bind:value={proof.password} />
	<CodeField bind:value={proof.otp} />
</ActionDialog>
