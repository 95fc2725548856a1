<!-- For the rows on the page: a click anywhere on one opens it, and a right click, a long press or the menu key shows its menu. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { whenLongPressed } from '$lib/state/long-press';
	import { isOnControl, isOnLink, linkOf, rowAt } from '$lib/state/rows';
	import type { MenuItem } from './Menu.svelte';
	import MenuPopup from './MenuPopup.svelte';

	interface Props {
		items: (name: string) => MenuItem[];
		/** Sees a click first, and returns whether it has selected the row instead. */
		onselect?: (event: MouseEvent, name: string) => boolean;
	}
	const { items, onselect }: Props = $props();

	let menu = $state.raw<{ items: MenuItem[]; opener: HTMLElement; point: { x: number; y: number } } | null>(null);
	/** The click that dismisses a menu does nothing else. */
	let wasMenuOpen = false;

	function showMenu({ target, clientX: x, clientY: y }: MouseEvent | Touch): boolean {
		const row = rowAt(target);
		const opener = linkOf(row);
		// Android reports a long press as `contextmenu` too.
		if (opener) menu ??= { items: items(row?.dataset.row ?? ''), opener, point: { x, y } };
		return opener !== null;
	}

	function onclick(event: MouseEvent): void {
		const row = rowAt(event.target);
		const isFromPointer = event.detail > 0;
		if (!row || !isFromPointer || isOnControl(event)) return;
		// The second half of a double click would hit a row of the folder that the first has opened.
		const isRepeated = event.detail > 1;
		if (wasMenuOpen || onselect?.(event, row.dataset.row ?? '') || isRepeated) {
			event.preventDefault();
			event.stopPropagation();
		} else if (!isOnLink(event)) linkOf(row)?.click();
	}

	onMount(() => whenLongPressed(showMenu));

	$effect(() => {
		const row = rowAt(menu?.opener ?? null);
		row?.setAttribute('data-has-menu', '');
		return () => row?.removeAttribute('data-has-menu');
	});
</script>

<svelte:window
	onpointerdowncapture={() => (wasMenuOpen = !!document.querySelector('[role=menu]'))}
	onclickcapture={onclick}
	oncontextmenu={(event) => showMenu(event) && event.preventDefault()}
/>

{#if menu}<MenuPopup label="Actions" {...menu} onclose={() => (menu = null)} />{/if}

<style>
	:global([data-row]:has([data-opens])) {
		cursor: pointer;
		-webkit-touch-callout: none;
		-webkit-user-select: none;
		user-select: none;
	}
	:global([data-has-menu]) {
		border-radius: var(--radius-small);
		outline: 2px solid var(--accent);
		outline-offset: -2px;
	}
</style>
