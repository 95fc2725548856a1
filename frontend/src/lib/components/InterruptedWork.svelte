<!-- Reports the work that stopped when an earlier page was closed or reloaded. -->
<script lang="ts">
	import { trashHref } from '$lib/format/history';
	import { session } from '$lib/state/session.svelte';
	import { work } from '$lib/state/work.svelte';
	import Icon from './Icon.svelte';
</script>

{#each work.interrupted as { id, title, trashFolder } (id)}
	<div class="notice tone-warn" role="alert" data-testid="interrupted">
		<Icon name="warn" />
		<p class="break">
			<strong>“{title}” may be unfinished.</strong> The page was closed or reloaded meanwhile.
			{#if trashFolder !== undefined && session.seesHistory}<a href={trashHref(trashFolder)}>Look for the rest in the trash.</a>
			{:else}Check the result, and repeat it if needed.{/if}
		</p>
		<button class="button small" onclick={() => work.dismiss(id)}>Got it</button>
	</div>
{/each}

<style>
	.notice {
		align-items: center;
		border-radius: 0;
	}
	p {
		flex: 1;
	}
	a {
		color: inherit;
		text-decoration: underline;
	}
</style>
