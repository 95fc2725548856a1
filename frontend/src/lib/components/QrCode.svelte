<!-- A QR code, dark on white in both themes because some cameras cannot read an inverted one. -->
<script lang="ts">
	import { loadQr } from '$lib/content/libraries';

	const { text, label }: { text: string; label: string } = $props();
	const library = loadQr();

	const pathOf = (modules: boolean[][]): string => modules.flatMap((line, y) => line.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : ''))).join('');
</script>

<div class="code">
	{#await library then { encode }}
		{@const { size, data } = encode(text, { ecc: 'M', border: 4 })}
		<svg viewBox="0 0 {size} {size}" role="img" aria-label={label} shape-rendering="crispEdges">
			<rect width={size} height={size} fill="#fff" /><path d={pathOf(data)} fill="#000" />
		</svg>
	{:catch}
		<p class="muted">The QR code could not be loaded. Use the text below instead.</p>
	{/await}
</div>

<style>
	.code {
		width: min(260px, 100%);
		aspect-ratio: 1;
		margin: 0 auto;
	}
	svg {
		display: block;
		border-radius: var(--radius);
	}
</style>
