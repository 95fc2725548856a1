<!-- A node's sentence in a coloured box. -->
<script lang="ts">
	import { capitalized, forBrowser } from '$lib/format/advice';
	import Icon from './Icon.svelte';
	import NodeText from './NodeText.svelte';

	const ICONS = { good: 'check', info: 'info', plain: 'wait', warn: 'warn', bad: 'warn' } as const;

	const { tone, text }: { tone: keyof typeof ICONS; text: string } = $props();
</script>

<p class="notice tone-{tone} break"><Icon name={ICONS[tone]} /><span><NodeText text={capitalized(forBrowser(text))} /></span></p>
