<!-- Links to a folder and to all folders above it. -->
<script lang="ts">
	import { crumbs, folderHref, visible } from '$lib/format/names';
	import { dropInto } from '$lib/state/drag';

	interface Props {
		prefix: string;
		/** Called when rows are dropped on one of the folders. */
		onmove?: (names: string[], to: string) => void;
	}
	const { prefix, onmove }: Props = $props();
</script>

<nav aria-label="Folders">
	<ol class="row wrap">
		{#each [{ label: 'Files', prefix: '' }, ...crumbs(prefix)] as crumb (crumb.prefix)}
			<li><a href={folderHref(crumb.prefix)} translate={crumb.prefix ? 'no' : undefined} {@attach dropInto(crumb.prefix, onmove)}>{visible(crumb.label)}</a></li>
		{/each}
	</ol>
</nav>

<style>
	ol {
		gap: 0 6px;
		color: var(--muted);
	}
	li + li::before {
		content: '/';
		margin-right: 6px;
	}
</style>
