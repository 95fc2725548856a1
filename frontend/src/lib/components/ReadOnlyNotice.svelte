<!-- Says before an upload that too few machines are up to store it. -->
<script lang="ts">
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { isReadOnly } from '$lib/state/verdict';
	import Icon from './Icon.svelte';
</script>

<!-- A fast upload needs no other machine. -->
{#if isReadOnly(live.cluster) && settings.durability !== 'fast'}
	<div class="notice tone-warn" data-testid="read-only">
		<Icon name="warn" />
		<p><strong>The store is read-only for now.</strong> Too few of its machines are reachable. You can upload and change files again once they are back.</p>
	</div>
{/if}
