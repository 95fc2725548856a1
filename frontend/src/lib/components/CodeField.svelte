<!--
	The field for a second factor's code. Phones show digits only, until the user chooses a recovery code.
	Only the node decides whether a code is required, because an admin may remove the factor while the form is open.
-->
<script lang="ts">
	import TextField from './TextField.svelte';

	let { value = $bindable(), takesFocus = false }: { value: string; takesFocus?: boolean } = $props();
	let isRecovery = $state(false);

	function focus(input: HTMLElement): void {
		if (takesFocus || isRecovery) input.focus();
	}

	function switchKind(): void {
		isRecovery = !isRecovery;
		value = '';
	}
</script>

{#if isRecovery}
	<TextField label="Recovery code" hint="If you have none, ask the administrator to remove your second factor." {@attach focus} bind:value />
{:else}
	<TextField label="Code from your authenticator app" inputmode="numeric" autocomplete="one-time-code" {@attach focus} bind:value />
{/if}
<p><button type="button" class="button small" onclick={switchKind}>{isRecovery ? 'Use the app' : 'Use a recovery code'}</button></p>
