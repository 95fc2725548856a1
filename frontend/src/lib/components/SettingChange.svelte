<!-- How a person at `machine` changes one of its settings. -->
<script lang="ts">
	import { settingsSource, settingText } from '$lib/format/installation';
	import { live } from '$lib/state/live.svelte';
	import Secret from './Secret.svelte';

	interface Props {
		machine: string;
		name: string;
		value: string;
		addsFolder?: boolean;
	}
	const { machine, name, value, addsFolder = false }: Props = $props();

	const source = $derived(settingsSource(live.machines, machine));
	const text = $derived(settingText(source, name, value));
</script>

{#if source === 'environment'}
	<Secret label="Set in the environment of {machine}" {text} />
	<p class="hint">Then restart KeplerFS there, or recreate its container{addsFolder ? ' with the folder as a volume' : ''}.</p>
{:else}
	<Secret label="Run on {machine}" {text} />
	<p class="hint">
		The command restarts KeplerFS there.
		{#if !source}For a container, set the variable <code>{name}</code> instead.{/if}
	</p>
{/if}
