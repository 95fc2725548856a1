<!-- What most readers do not need. It opens by itself if a field in it is invalid. -->
<script lang="ts">
	import type { Snippet } from 'svelte';

	const { label = 'Details', children }: { label?: string; children: Snippet } = $props();
</script>

<details class="further" oninvalidcapture={(event) => (event.currentTarget.open = true)}>
	<summary>{label}</summary>
	<div class="grid break">{@render children()}</div>
</details>
