<script lang="ts">
	import { session } from '$lib/state/session.svelte';
	import Icon from '../Icon.svelte';

	const { name }: { name: string } = $props();
</script>

<p class="notice tone-warn break" role="alert">
	<Icon name="warn" />
	<span>
		{#if name === session.user?.name}
			You are the only administrator. Make someone else one first.
		{:else}
			{name} is the only administrator. Make someone else one first. Otherwise you get back in only with <code>kepler open</code> on one of the machines.
		{/if}
	</span>
</p>
