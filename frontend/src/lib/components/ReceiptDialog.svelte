<!-- What a write reached: copies, nodes, what is still owed. -->
<script lang="ts">
	import type { Receipt } from '$lib/api';
	import { DURABILITIES } from '$lib/format/durability';
	import { bytes, dateTime, plural } from '$lib/format/format';
	import { visible } from '$lib/format/names';
	import { settings } from '$lib/state/settings.svelte';
	import Copy from './Copy.svelte';
	import Details from './Details.svelte';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';

	const { receipt, onclose }: { receipt: Receipt; onclose: () => void } = $props();
	const r = $derived(receipt.replicas);
	const full = $derived(r.acked >= r.wanted);
</script>

<Dialog title="Receipt" {onclose}>
	<div class="notice tone-{full ? 'good' : 'info'}">
		<Icon name={full ? 'check' : 'wait'} />
		<p>
			{r.acked} of {plural(r.wanted, 'copy', 'copies')} stored{full ? '.' : r.queued.length ? '. The rest will follow.' : '.'}
		</p>
	</div>
	<Details>
		<dl class="facts">
			<dt>Name</dt>
			<dd translate="no">{visible(receipt.name)}</dd>
			<dt>Size</dt>
			<dd>{bytes(receipt.size, settings.units)} in {plural(receipt.chunks, 'chunk')}</dd>
			<dt>Requested</dt>
			<dd>{DURABILITIES[receipt.durability].label}</dd>
			<dt>Held by</dt>
			<dd>{r.nodes.join(', ')}</dd>
			{#if r.queued.length}
				<dt>Queued</dt>
				<dd>{r.queued.map((q) => `${plural(q.chunks, 'chunk')} to ${q.node}`).join(', ')}</dd>
			{/if}
			<dt>CID</dt>
			<dd class="row"><code class="break">{receipt.cid}</code><Copy text={receipt.cid} label="Copy the CID" /></dd>
			<dt>Version</dt>
			<dd><code>{receipt.version}</code></dd>
			<dt>Stored</dt>
			<dd>{dateTime(receipt.created_at)}</dd>
		</dl>
	</Details>
</Dialog>
