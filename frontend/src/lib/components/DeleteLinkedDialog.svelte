<!-- Asks before files with a share link are deleted, because Undo does not bring a link back. -->
<script lang="ts">
	import { plural } from '$lib/format/format';
	import { shortName } from '$lib/format/names';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';

	const { names, ondelete, onclose }: { names: string[]; ondelete: () => void; onclose: () => void } = $props();
	const subject = $derived(names.length === 1 ? shortName(names[0] ?? '') : '');

	function confirm(): void {
		ondelete();
		onclose();
	}
</script>

<Dialog title="Delete {subject || plural(names.length, 'file')}?" {subject} {onclose}>
	<p>Share links to {subject ? 'it' : 'them'} stop working, also if you undo this.</p>
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button danger" onclick={confirm}><Icon name="trash" />Delete</button>
	{/snippet}
</Dialog>
