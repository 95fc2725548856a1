<!-- Asks before signing out if this tab has unsaved work. -->
<script lang="ts">
	import { signOutWarning } from '$lib/state/unsaved';
	import Dialog from '../Dialog.svelte';

	const { small = false, onsignout }: { small?: boolean; onsignout: () => void } = $props();

	let warning = $state<string | null>(null);

	function ask(): void {
		warning = signOutWarning();
		if (!warning) onsignout();
	}

	function discard(): void {
		warning = null;
		onsignout();
	}
</script>

<button class="button" class:small onclick={ask}>Sign out</button>

{#if warning}
	<Dialog title="Discard unsaved work?" onclose={() => (warning = null)}>
		<p class="break">{warning}</p>
		{#snippet actions()}
			<button data-first class="button" onclick={() => (warning = null)}>Cancel</button>
			<button class="button danger" onclick={discard}>Discard and sign out</button>
		{/snippet}
	</Dialog>
{/if}
