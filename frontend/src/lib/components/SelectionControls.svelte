<!-- Selects a folder's rows by mouse, touch and keyboard, and runs their actions. A shortcut does only what the menu offers. -->
<script lang="ts">
	import { downloadSelection } from '$lib/state/download';
	import type { Row } from '$lib/state/folder.svelte';
	import { isKeyTaken, isOnLink, rowAt } from '$lib/state/rows';
	import type { Selection } from '$lib/state/selection.svelte';
	import type { MenuItem } from './Menu.svelte';
	import RowGestures from './RowGestures.svelte';
	import RowShortcuts from './RowShortcuts.svelte';

	interface Props {
		selection: Selection;
		rowItems: (row: Row) => MenuItem[];
		selectionItems: MenuItem[];
	}
	const { selection, rowItems, selectionItems }: Props = $props();

	/** The actions for a row, or for the whole selection if the row is part of it. */
	function items(name: string): MenuItem[] {
		if (selection.has(name) && selection.rows.length > 1) {
			return [{ label: 'Download', icon: 'download', run: () => void downloadSelection(selection) }, ...selectionItems];
		}
		const row = selection.folder.rows.find((row) => row.name === name);
		return row ? [{ label: 'Select', icon: 'selectAll', may: !selection.has(name), run: () => selection.toggle(name) }, ...rowItems(row)] : [];
	}

	function onselect(event: MouseEvent, name: string): boolean {
		// With Ctrl, a name in the list opens in a new tab like any link.
		const isOnName = selection.folder.layout === 'list' && isOnLink(event);
		const selects = selection.rows.length > 0 || event.shiftKey || ((event.ctrlKey || event.metaKey) && !isOnName);
		if (selects) selection.toggle(name, event.shiftKey);
		return selects;
	}

	function actionFor(event: KeyboardEvent): (() => void) | undefined {
		const focused = rowAt(event.target)?.dataset.row;
		if (event.key === 'Escape' && selection.rows.length > 0) return () => selection.clear();
		if (event.key === ' ' && focused && isOnLink(event)) return () => selection.toggle(focused, event.shiftKey);
		if (event.shiftKey || event.altKey) return undefined;
		// A layout without Latin letters has A in its usual place.
		const isA = /^[a-z]$/i.test(event.key) ? event.key.toLowerCase() === 'a' : event.code === 'KeyA';
		return isA && (event.ctrlKey || event.metaKey) ? () => selection.selectAll() : undefined;
	}

	function onkeydown(event: KeyboardEvent): void {
		const action = isKeyTaken(event) ? undefined : actionFor(event);
		if (!action) return;
		event.preventDefault();
		if (!event.repeat) action();
	}
</script>

<svelte:window {onkeydown} />

<RowGestures {items} {onselect} />
<RowShortcuts rows={selection.folder.rows} {items} selected={selection.names[0]} />
