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
	import { tick } from 'svelte';
	import { focusRow } from '$lib/state/rows';
	import type { MenuItem } from './Menu.svelte';
	import Viewer from './Viewer.svelte';

	interface Props {
		files: FileEntry[];
		loading: boolean;
		actions?: ((file: FileEntry) => MenuItem[]) | undefined;
		/** Makes the list render the row of a file. */
		reveal: (name: string) => void;
	}
	const { files, loading, actions, reveal }: Props = $props();

	const viewing = $derived(page.state.viewing);
	const group = $derived(viewing?.group);
	const viewed = $derived(group ? files.filter((file) => groupOf(file) === group) : []);

	/** The file that the user has gone to in the viewer. */
	let lastShown: string | null = null;

	function onshow(name: string): void {
		lastShown = name;
		if (group) replaceState(location.href, { ...page.state, viewing: { name, group } });
	}

	// The list returns to that file, once the router has restored its own position.
	$effect(() => {
		if (viewing || lastShown === null) return;
		const name = lastShown;
		lastShown = null;
		void tick().then(() => focusRow(name, () => reveal(name)));
	});

	// The last file in the viewer was deleted.
	$effect(() => {
		if (viewing && viewed.length === 0 && !loading) replaceState(location.href, { ...page.state, viewing: undefined });
	});
</script>

{#if viewing && viewed.length > 0}<Viewer files={viewed} first={viewing.name} {actions} {onshow} onclose={() => history.back()} />{/if}
