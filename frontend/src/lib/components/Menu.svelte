<!-- A button that opens a list of things to do. Arrow keys move, Escape closes. -->
<script lang="ts" module>
	import type { IconName } from './Icon.svelte';

	export interface MenuItem {
		label: string;
		icon: IconName;
		run?: () => void;
		href?: string;
		danger?: boolean;
		/** Whether it is offered; it is if not said. */
		may?: boolean;
	}
</script>

<script lang="ts">
	import Icon from './Icon.svelte';

	interface Props {
		label: string;
		items: () => MenuItem[];
		small?: boolean;
	}
	const { label, items, small = true }: Props = $props();
	const offered = $derived(() => items().filter((item) => item.may !== false));
	let open = $state(false);
	let place = $state({ top: 0, left: 0 });
	let button: HTMLButtonElement | undefined = $state();
	const WIDTH = 224;

	function show() {
		if (!button) return;
		const box = button.getBoundingClientRect();
		const height = offered().length * 36 + 14;
		const above = box.bottom + height + 8 > innerHeight && box.top > height;
		place = {
			top: above ? box.top - height - 4 : Math.min(box.bottom + 4, Math.max(8, innerHeight - height - 8)),
			left: Math.max(8, Math.min(box.right - WIDTH, innerWidth - WIDTH - 8))
		};
		open = true;
	}

	function hide(focus = true) {
		open = false;
		if (focus) button?.focus();
	}

	const shown = (menu: HTMLElement) => {
		// A list would clip and displace the menu, and Safari has popovers only from version 17.
		menu.closest('dialog, main')?.append(menu);
		menu.querySelector<HTMLElement>('[role=menuitem]')?.focus();
		const hideIfOutside = ({ target }: Event) => {
			if (target instanceof Node && !menu.contains(target) && !button?.contains(target)) hide(false);
		};
		document.addEventListener('pointerdown', hideIfOutside, true);
		return () => {
			document.removeEventListener('pointerdown', hideIfOutside, true);
			menu.remove();
		};
	};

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
			hide();
		}
	}
</script>

<button
	bind:this={button}
	class="button bare square"
	class:small
	aria-haspopup="menu"
	aria-expanded={open}
	aria-label={label}
	onclick={() => (open ? hide() : show())}
>
	<Icon name="more" />
</button>
{#if open}
	<div
		{@attach shown}
		role="menu"
		tabindex="-1"
		aria-label={label}
		style:top="{place.top}px"
		style:left="{place.left}px"
		style:width="{WIDTH}px"
		onkeydown={keys}
	>
		{#each offered() as item (item.label)}
			{#if item.href}
				<a role="menuitem" tabindex="-1" href={item.href} onclick={() => hide(false)}>
					<Icon name={item.icon} size={16} />{item.label}
				</a>
			{:else}
				<button
					role="menuitem"
					tabindex="-1"
					class:danger={item.danger}
					onclick={() => {
						hide();
						item.run?.();
					}}
				>
					<Icon name={item.icon} size={16} />{item.label}
				</button>
			{/if}
		{/each}
	</div>
{/if}

<style>
	[role='menu'] {
		position: fixed;
		z-index: 70;
		padding: 6px;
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
