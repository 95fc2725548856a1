<script lang="ts">
	import { toasts } from '$lib/state/toasts.svelte';
	import Icon from './Icon.svelte';
	import Sentence from './Sentence.svelte';
</script>

<div class="toasts" role="status" aria-live="polite">
	{#each toasts.items as toast (toast.id)}
		<div class="toast">
			{#if toast.tone === 'busy'}<span class="spin" aria-hidden="true"></span>
			{:else if toast.tone === 'good'}<span class="good"><Icon name="check" /></span>
			{:else if toast.tone === 'bad'}<span class="bad"><Icon name="warn" /></span>{/if}
			<!-- That it began and how it ended is read out, and not every step between. -->
			<div class="text" aria-live={toast.tone === 'busy' ? 'off' : undefined}>
				<p class="break number"><Sentence text={toast.text} names={[toast.subject ?? '']} /></p>
				{#if toast.share !== undefined}<progress max="1" value={toast.share} aria-label={toast.text}></progress>{/if}
			</div>
			{#if toast.action}
				{@const action = toast.action}
				<button
					class="button small"
					onclick={() => {
						toasts.dismiss(toast.id);
						action.run();
					}}>{action.label}</button
				>
			{/if}
			{#if toast.tone !== 'busy'}
				<button class="button bare square small" aria-label="Dismiss" onclick={() => toasts.dismiss(toast.id)}
					><Icon name="cross" size={15} /></button
				>
			{/if}
		</div>
	{/each}
</div>

<style>
	.toasts {
		position: fixed;
		z-index: 60;
		left: 50%;
		bottom: 20px;
		transform: translateX(-50%);
		display: grid;
		gap: 8px;
		width: max-content;
		max-width: min(560px, calc(100vw - 28px));
		pointer-events: none;
	}
	.toast {
		display: flex;
		align-items: center;
		gap: 10px;
		min-height: 46px;
		padding: 8px 8px 8px 16px;
		border: 1px solid var(--line);
		border-radius: var(--radius);
		background: var(--surface);
		box-shadow: var(--shadow-high);
		pointer-events: auto;
		animation: rise 0.18s ease-out;
	}
	.text {
		flex: 1;
		padding-right: 8px;
	}
	.spin {
		flex: none;
		width: 16px;
		height: 16px;
		border: 2px solid var(--line);
		border-top-color: var(--accent);
		border-radius: 50%;
		animation: turn 0.9s linear infinite;
	}
	@keyframes turn {
		to {
			rotate: 1turn;
		}
	}
	.good {
		color: var(--good);
	}
	.bad {
		color: var(--bad);
	}
	@keyframes rise {
		from {
			opacity: 0;
			transform: translateY(8px);
		}
	}
	@media (max-width: 760px) {
		.toasts {
			bottom: calc(var(--bar) + 14px + env(safe-area-inset-bottom));
			width: calc(100vw - 28px);
		}
	}
</style>
