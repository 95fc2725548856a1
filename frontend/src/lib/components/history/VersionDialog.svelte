<!-- The preview of an earlier version. -->
<script lang="ts">
	import { minute } from '$lib/format/history';
	import { shortName } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import type { PastFile } from '$lib/state/history';
	import Dialog from '../Dialog.svelte';
	import Icon from '../Icon.svelte';
	import Preview from '../Preview.svelte';

	interface Props {
		file: PastFile;
		/** Absent if this version cannot be restored. */
		onrestore?: ((file: PastFile) => void) | undefined;
		onclose: () => void;
	}
	const { file, onrestore, onclose }: Props = $props();

	function restore() {
		onrestore?.(file);
		onclose();
	}
</script>

<Dialog title="{shortName(file.name)}, saved {minute(file.created_at)}" subject={shortName(file.name)} wide {onclose}>
	<Preview name={file.name} version={file.version} cid={file.cid} size={file.size} contentType={file.content_type} place="page" />
	{#snippet actions()}
		<button class="button" onclick={() => void download(file.name, file.version)}><Icon name="download" />Download</button>
		{#if onrestore}<button class="button primary" onclick={restore}><Icon name="restore" />Restore</button>{/if}
	{/snippet}
</Dialog>
