<!-- A button that opens a list of things to do. -->
<script lang="ts" module>
	import type { IconName } from './Icon.svelte';

	export interface MenuItem {
		label: string;
		icon: IconName;
		run?: () => void;
		href?: string;
		/** The key that runs it for the selected rows of a folder. */
		shortcut?: 'Delete' | 'F2';
		danger?: boolean;
		/** Whether it is offered; it is if not said. */
		may?: boolean;
	}
</script>

<script lang="ts">
	import Icon from './Icon.svelte';
	import MenuPopup from './MenuPopup.svelte';

	interface Props {
		label: string;
		items: () => MenuItem[];
		small?: boolean;
		/** With an icon of its own, the button also shows its label. */
		icon?: IconName;
	}
	const { label, items, small = true, icon }: Props = $props();
	let open = $state(false);
	let button: HTMLButtonElement | undefined = $state();
</script>

<button
	bind:this={button}
	class="button {icon ? 'compact' : 'bare square'}"
	class:small
	aria-haspopup="menu"
	aria-expanded={open}
	aria-label={label}
	onclick={() => (open = !open)}
>
	<Icon name={icon ?? 'more'} />{#if icon}<span>{label}</span>{/if}
</button>
{#if open && button}<MenuPopup {label} items={items()} opener={button} onclose={() => (open = false)} />{/if}
