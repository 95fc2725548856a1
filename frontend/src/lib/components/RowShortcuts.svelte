<!-- Runs the shortcuts of a row's menu, such as F2 and Delete. If the row then goes, the focus stays at its place. -->
<script lang="ts">
	import { isKeyTaken, linkOf, rowAt } from '$lib/state/rows';
	import type { MenuItem } from './Menu.svelte';

	interface Props {
		rows: { name: string }[];
		items: (name: string) => MenuItem[];
		/** Takes precedence over the row that has the focus. */
		selected?: string | undefined;
	}
	const { rows, items, selected }: Props = $props();

	let lastTarget = $state.raw<{ name: string; index: number } | null>(null);

	const indexOf = (name: string): number => rows.findIndex((row) => row.name === name);

	function onkeydown(event: KeyboardEvent): void {
		const name = selected ?? rowAt(event.target)?.dataset.row;
		if (!name || isKeyTaken(event) || event.shiftKey || event.altKey) return;
		const key = event.metaKey && event.key === 'Backspace' ? 'Delete' : event.key;
		const item = items(name).find(({ shortcut, may }) => shortcut === key && may);
		if (!item) return;
		event.preventDefault();
		if (event.repeat) return;
		lastTarget = { name, index: indexOf(name) };
		item.run?.();
	}

	// Selected rows go one by one, so the successor may go too.
	$effect(() => {
		if (!lastTarget || indexOf(lastTarget.name) >= 0 || document.activeElement !== document.body) return;
		const successor = rows[lastTarget.index] ?? rows.at(-1);
		const shown = [...document.querySelectorAll<HTMLElement>('[data-row]')];
		linkOf(shown.find(({ dataset }) => dataset.row === successor?.name))?.focus({ preventScroll: true });
	});
</script>

<svelte:window {onkeydown} onpointerdown={() => (lastTarget = null)} />
