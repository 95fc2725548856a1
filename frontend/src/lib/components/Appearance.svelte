<!-- This browser's display settings. -->
<script lang="ts">
	import type { Units } from '$lib/format/format';
	import { settings, type Theme } from '$lib/state/settings.svelte';

	const THEMES: [Theme, string][] = [
		['system', 'System default'],
		['light', 'Light'],
		['dark', 'Dark']
	];
	const UNITS: [Units, string][] = [
		['binary', 'KiB, MiB, GiB (1,024)'],
		['decimal', 'kB, MB, GB (1,000)']
	];
</script>

<fieldset>
	<legend>Theme</legend>
	{#each THEMES as [value, label] (value)}
		<label class="choice"><input type="radio" name="theme" {value} bind:group={settings.theme} />{label}</label>
	{/each}
</fieldset>
<fieldset>
	<legend>Units</legend>
	{#each UNITS as [value, label] (value)}
		<label class="choice"><input type="radio" name="units" {value} bind:group={settings.units} />{label}</label>
	{/each}
</fieldset>
<fieldset>
	<legend>Lists</legend>
	<label class="choice"><input type="checkbox" bind:checked={settings.showsSystemFiles} />Show system files, such as .DS_Store</label>
</fieldset>
