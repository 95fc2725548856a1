<!-- An open menu, kept within the window. Arrow keys move, Escape closes. -->
<script lang="ts">
	import Icon from './Icon.svelte';
	import type { MenuItem } from './Menu.svelte';

	interface Props {
		label: string;
		items: MenuItem[];
		/** Gets the focus back. The menu opens below it, unless there is a `point`. */
		opener: HTMLElement;
		point?: { x: number; y: number };
		onclose: () => void;
	}
	const { label, items, opener, point, onclose }: Props = $props();

	const MARGIN = 8;
	const GAP = 4;

	function position(menu: HTMLElement): void {
		const { offsetWidth: width, offsetHeight: height } = menu;
		const box = point ? new DOMRect(point.x + GAP, point.y, width, 0) : opener.getBoundingClientRect();
		const isAbove = box.bottom + height + MARGIN > innerHeight && box.top > height;
		const top = isAbove ? box.top - height - GAP : box.bottom + GAP;
		menu.style.top = `${Math.max(MARGIN, Math.min(top, innerHeight - height - MARGIN))}px`;
		menu.style.left = `${Math.max(MARGIN, Math.min(box.right, innerWidth - MARGIN) - width)}px`;
	}

	function close(): void {
		opener.focus({ preventScroll: true });
		onclose();
	}

	function choose({ run }: MenuItem): void {
		close();
		run?.();
	}

	function show(menu: HTMLElement): () => void {
		// A list would clip and displace the menu, and Safari has popovers only from version 17.
		opener.closest('dialog, main')?.append(menu);
		position(menu);
		menu.querySelector<HTMLElement>('[role=menuitem]')?.focus({ preventScroll: true });
		const closeIfOutside = (event: Event) => {
			const target = event.target as Node;
			const isOnOwnButton = !point && opener.contains(target);
			if (!menu.contains(target) && !isOnOwnButton) onclose();
		};
		document.addEventListener('pointerdown', closeIfOutside, true);
		return () => {
			document.removeEventListener('pointerdown', closeIfOutside, true);
			menu.remove();
		};
	}

	function keys(event: KeyboardEvent) {
		const menu = event.currentTarget as HTMLElement;
		const all = [...menu.querySelectorAll<HTMLElement>('[role=menuitem]')];
		const at = all.indexOf(document.activeElement as HTMLElement);
		const to = { ArrowDown: at + 1, ArrowUp: at - 1 + all.length, Home: 0, End: all.length - 1 }[event.key];
		if (to !== undefined) {
			event.preventDefault();
			all[to % all.length]?.focus();
		} else if (event.key === 'Escape' || event.key === 'Tab') {
			event.preventDefault();
			close();
		}
	}
</script>

<div {@attach show} role="menu" tabindex="-1" aria-label={label} onkeydown={keys} oncontextmenu={(event) => event.preventDefault()}>
	{#each items.filter(({ may }) => may !== false) as item (item.label)}
		{#if item.href}
			<a role="menuitem" tabindex="-1" href={item.href} onclick={onclose}><Icon name={item.icon} size={16} />{item.label}</a>
		{:else}
			<button role="menuitem" tabindex="-1" class:danger={item.danger} onclick={() => choose(item)}><Icon name={item.icon} size={16} />{item.label}</button>
		{/if}
	{/each}
</div>

<style>
	[role='menu'] {
		position: fixed;
		z-index: 70;
		width: 224px;
		max-height: calc(100dvh - 16px);
		overflow-y: auto;
		padding: 6px;
		-webkit-user-select: none;
		user-select: none;
		border: 1px solid var(--line);
		border-radius: var(--radius);
		background: var(--surface);
		color: var(--text);
		box-shadow: var(--shadow-high);
	}
	[role='menuitem'] {
		display: flex;
		align-items: center;
		gap: 10px;
		width: 100%;
		min-height: 36px;
		padding: 0 10px;
		border: 0;
		border-radius: 6px;
		background: none;
		color: inherit;
		text-align: left;
		text-decoration: none;
		cursor: pointer;
	}
	[role='menuitem']:hover,
	[role='menuitem']:focus {
		background: var(--hover);
		outline-offset: -2px;
	}
	.danger {
		color: var(--bad);
	}
</style>
