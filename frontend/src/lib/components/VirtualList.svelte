<!--
	A long list of rows of one height, of which only those in sight exist. It scrolls with the page, so
	that a phone needs no scrolling inside scrolling.
-->
<script lang="ts" generics="T">
	import type { Snippet } from 'svelte';

	interface Props {
		items: T[];
		height: number;
		key: (item: T) => string | number;
		row: Snippet<[item: T, index: number]>;
		label: string;
		role?: 'rowgroup' | 'list';
		/** The element that scrolls; the window if there is none. */
		within?: boolean;
		/** How many rows exist above and below those in sight. */
		spare?: number;
	}
	const { items, height, key, row, label, role = 'rowgroup', within = false, spare = 8 }: Props = $props();

	let first = $state(0);
	let last = $state(0);
	const visible = $derived(items.slice(first, Math.min(last, items.length)));

	let measure = () => {};
	const watch = (list: HTMLElement) => {
		const scroller: HTMLElement | Window = within ? (list.parentElement ?? window) : window;
		measure = () => {
			const top =
				scroller instanceof Window
					? -list.getBoundingClientRect().top
					: scroller.getBoundingClientRect().top - list.getBoundingClientRect().top;
			const room = scroller instanceof Window ? innerHeight : scroller.clientHeight;
			first = Math.max(0, Math.floor(top / height) - spare);
			last = Math.ceil((top + room) / height) + spare;
		};
		measure();
		scroller.addEventListener('scroll', measure, { passive: true });
		addEventListener('resize', measure);
		return () => {
			scroller.removeEventListener('scroll', measure);
			removeEventListener('resize', measure);
		};
	};

	let element: HTMLElement | undefined = $state();

	/** Scrolls the window to a row that does not exist yet, so that it is rendered. */
	export function reveal(index: number): void {
		if (!element || (index >= first && index < last)) return;
		scrollBy(0, element.getBoundingClientRect().top + index * height - innerHeight / 2);
		measure();
	}

	// A shorter list may end above what is in sight.
	$effect(() => {
		void [items.length, height];
		measure();
	});
</script>

<div bind:this={element} {@attach watch} {role} aria-label={label} class="list" style:height="{items.length * height}px">
	<div class="window" role="presentation" style:transform="translateY({Math.min(first, items.length) * height}px)">
		{#each visible as item, i (key(item))}
			{@render row(item, Math.min(first, items.length) + i)}
		{/each}
	</div>
</div>

<style>
	.list {
		position: relative;
	}
	.window {
		position: absolute;
		inset: 0 0 auto;
		will-change: transform;
	}
</style>
