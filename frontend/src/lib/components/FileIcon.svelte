<!-- The icon of a folder, or of a file's type. -->
<script lang="ts">
	import { fileType } from '$lib/format/file-type';
	import { isFolder } from '$lib/format/names';
	import Icon from './Icon.svelte';

	const { name, contentType, size = 22 }: { name: string; contentType?: string | null; size?: number } = $props();
	const icon = $derived(isFolder(name) ? 'folder' : fileType(name, contentType).icon);
</script>

<span data-icon={icon}><Icon name={icon} {size} /></span>

<style>
	span {
		color: var(--muted);
	}
	[data-icon='folder'] {
		color: var(--accent);
	}
	[data-icon='document'] {
		color: var(--info);
	}
	[data-icon='sheet'] {
		color: var(--good);
	}
	[data-icon='slides'] {
		color: var(--warn);
	}
	[data-icon='pdf'] {
		color: var(--bad);
	}
</style>
