<!-- A link for another device, as a QR code and as text to copy. -->
<script lang="ts">
	import Copy from './Copy.svelte';
	import QrCode from './QrCode.svelte';
	import ReachNotice from './ReachNotice.svelte';

	const { url, label }: { url: string; label: string } = $props();
</script>

<QrCode text={url} label="QR code of the link" />
<div class="row">
	<input class="input mono" readonly value={url} aria-label={label} onfocus={(event) => event.currentTarget.select()} />
	<Copy text={url} label="Copy the link" shown="Copy" />
</div>
<ReachNotice {url} />
