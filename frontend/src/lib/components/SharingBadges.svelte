<!-- Marks a folder that other people use, and a file or folder that has a link. A phone shows only the icons. -->
<script lang="ts">
	import { sharing } from '$lib/state/sharing.svelte';
	import Icon, { type IconName } from './Icon.svelte';

	const { name }: { name: string } = $props();
	const others = $derived(sharing.othersIn(name));
</script>

{#snippet badge(icon: IconName, word: string, title: string)}
	<span class="badge tone-info" role="img" aria-label={title} {title}><Icon name={icon} size={14} /><span class="wide-only">{word}</span></span>
{/snippet}

{#if others.length > 0}{@render badge('person', 'Shared', `Shared with ${others.join(', ')}`)}{/if}
{#if sharing.hasLink(name)}{@render badge('link', 'Link', 'Has a link')}{/if}

<style>
	@media (max-width: 760px) {
		.badge {
			padding: 4px;
		}
	}
</style>
