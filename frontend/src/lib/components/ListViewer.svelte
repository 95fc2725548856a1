<!-- The viewer for the files of a list. It has a history entry, so that a phone's back button closes it. -->
<script lang="ts" module>
	import { pushState, replaceState } from '$app/navigation';
	import { page } from '$app/state';
	import type { FileEntry } from '$lib/api';
	import { isVisual, kindOf } from '$lib/format/kind';

	/** The viewer goes through pictures and videos together, and through any other kind by itself. */
	function groupOf(file: FileEntry): string {
		const kind = kindOf(file.name, file.content_type);
		return isVisual(kind) ? 'visual' : kind;
	}

	export function view(file: FileEntry): void {
		pushState(location.href, { ...page.state, viewing: { name: file.name, group: groupOf(file) } });
	}
</script>

<script lang="ts">
	import type { MenuItem } from './Menu.svelte';
	import Viewer from './Viewer.svelte';

	interface Props {
		files: FileEntry[];
		loading: boolean;
		actions?: ((file: FileEntry) => MenuItem[]) | undefined;
	}
	const { files, loading, actions }: Props = $props();

	const viewing = $derived(page.state.viewing);
	const group = $derived(viewing?.group);
	const viewed = $derived(group ? files.filter((file) => groupOf(file) === group) : []);

	function onshow(name: string): void {
		if (group) replaceState(location.href, { ...page.state, viewing: { name, group } });
	}

	// The last file in the viewer was deleted.
	$effect(() => {
		if (viewing && viewed.length === 0 && !loading) replaceState(location.href, { ...page.state, viewing: undefined });
	});
</script>

{#if viewing && viewed.length > 0}<Viewer files={viewed} first={viewing.name} {actions} {onshow} onclose={() => history.back()} />{/if}
