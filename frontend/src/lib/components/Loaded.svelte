<!-- Shows a remote value once it has arrived, and otherwise that it is loading or why it failed. -->
<script lang="ts" generics="T">
	import type { Snippet } from 'svelte';
	import { explain } from '$lib/state/explain';
	import type { Remote } from '$lib/state/remote.svelte';
	import Icon from './Icon.svelte';

	const { remote, children }: { remote: Remote<T>; children: Snippet<[value: T]> } = $props();
</script>

{#if remote.value !== null}{@render children(remote.value)}{/if}
{#if remote.error}
	<div class="empty" role="alert">
		<Icon name="warn" size={28} />
		<strong>This could not be loaded</strong>
		<p class="break">{explain(remote.error)}</p>
		<button type="button" class="button" disabled={remote.loading} onclick={() => void remote.load()}>Try again</button>
	</div>
{:else if remote.value === null}
	<div class="empty"><p>Loading…</p></div>
{/if}
