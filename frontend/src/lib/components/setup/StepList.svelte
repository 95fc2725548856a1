<!-- The steps of the first run, each a link, with a tick once it is done. -->
<script lang="ts">
	import { SETUP_STEPS, stepHref, type SetupStep } from '$lib/state/setup';
	import Icon from '../Icon.svelte';

	const { current, done }: { current: SetupStep | undefined; done: Record<SetupStep, boolean> } = $props();
</script>

<nav aria-label="Steps">
	{#each SETUP_STEPS as { id, label }, index (id)}
		<a href={stepHref(id)} class:done={done[id]} aria-current={id === current ? 'step' : undefined} aria-label={done[id] ? `${label}, done` : undefined}>
			<span aria-hidden="true">{#if done[id]}<Icon name="check" size={16} />{:else}{index + 1}{/if}</span>{label}
		</a>
	{/each}
</nav>

<style>
	nav {
		display: flex;
		margin: 8px 0 12px;
	}
	a {
		position: relative;
		display: grid;
		flex: 1;
		justify-items: center;
		gap: 4px;
		color: var(--muted);
		font-size: 0.89rem;
		text-decoration: none;
	}
	a + a::before {
		content: '';
		position: absolute;
		top: 15px;
		right: calc(50% + 21px);
		width: calc(100% - 42px);
		border-top: 1px solid var(--line-strong);
		pointer-events: none;
	}
	span {
		display: grid;
		place-items: center;
		width: 30px;
		height: 30px;
		border: 1px solid;
		border-radius: 50%;
	}
	.done span {
		background: var(--good-soft);
		color: var(--good);
	}
	a[aria-current] {
		color: var(--accent);
		font-weight: 600;
	}
	a[aria-current] span {
		border: 0;
		background: var(--accent);
		color: var(--on-accent);
	}
</style>
