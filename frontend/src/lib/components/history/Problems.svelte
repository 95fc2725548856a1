<!-- The names that could not be restored, purged or shown as wanted, with the reasons. -->
<script lang="ts">
	import { count, plural } from '$lib/format/format';
	import { visible } from '$lib/format/names';
	import { explain } from '$lib/state/explain';

	const { problems, failed, verb }: { problems: ReadonlyMap<string, Error | string>; failed: number; verb: string } = $props();
	const first = $derived([...problems].slice(0, 5));
</script>

<div class="notice tone-bad" role="alert">
	<div class="break">
		<strong>{plural(failed, 'item')} could not be {verb}.</strong>
		<ul>
			{#each first as [name, problem] (name)}<li><span translate="no">{visible(name)}</span>: {visible(explain(problem))}</li>{/each}
			{#if failed > first.length}<li>and {count(failed - first.length)} more</li>{/if}
		</ul>
	</div>
</div>
