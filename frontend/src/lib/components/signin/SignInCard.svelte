<!-- The frame of the screens that sign a device in. -->
<script lang="ts">
	import type { Snippet } from 'svelte';
	import Logo from '../Logo.svelte';

	const { title, onsubmit, children }: { title: string; onsubmit: (event: SubmitEvent) => void; children: Snippet } = $props();

	const focusFirst = (form: HTMLElement) => form.querySelector<HTMLElement>('[data-first]')?.focus();
</script>

<form {@attach focusFirst} class="card" {onsubmit} data-testid="sign-in">
	<p class="brand"><Logo size={40} /><span>KeplerFS</span></p>
	<h1 class="break">{title}</h1>
	{@render children()}
</form>

<style>
	form {
		display: grid;
		gap: 14px;
		width: min(400px, 100%);
		padding: 30px;
	}
	.brand {
		display: flex;
		align-items: center;
		gap: 12px;
		font-size: 1.36rem;
		font-weight: 660;
		letter-spacing: -0.02em;
	}
</style>
