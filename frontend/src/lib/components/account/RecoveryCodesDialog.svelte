<!-- Shows new recovery codes. They cannot be read again, so Escape does not close it. -->
<script lang="ts">
	import { downloadBytes } from '$lib/state/download';
	import Dialog from '../Dialog.svelte';
	import Icon from '../Icon.svelte';
	import Secret from '../Secret.svelte';

	const { user, codes, onclose }: { user: string; codes: string[]; onclose: () => void } = $props();

	const text = $derived(codes.join('\n'));

	function download(): void {
		const sheet = `KeplerFS recovery codes for ${user} at ${location.host}. Each works once.\n\n${text}\n`;
		downloadBytes('kepler-recovery-codes.txt', new TextEncoder().encode(sheet));
	}
</script>

<Dialog title="Save your recovery codes" busy {onclose}>
	<p>Each signs you in once if you lose your phone. They are shown only now, so keep them somewhere else than on that phone or in KeplerFS.</p>
	<Secret label="Recovery codes" {text} />
	{#snippet actions()}
		<button data-first class="button" onclick={download}><Icon name="download" />Download</button>
		<button class="button primary" onclick={onclose}>I have saved them</button>
	{/snippet}
</Dialog>
