<!-- The settings of a backup that can be changed later. -->
<script lang="ts">
	import type { ScheduleForm } from '$lib/format/backups';
	import { DAY_SECS, period } from '$lib/format/history';

	let { form = $bindable(), appendOnly }: { form: ScheduleForm; appendOnly: boolean } = $props();

	const KEEP_LABELS = [['daily', 'Daily'], ['weekly', 'Weekly'], ['monthly', 'Monthly'], ['yearly', 'Yearly']] as const;
	/** The command line can set any period, and that must stay selectable. */
	const periods = [...new Set([DAY_SECS / 24, DAY_SECS / 4, DAY_SECS, 7 * DAY_SECS, form.everySecs])].sort((a, b) => a - b);
</script>

<label class="field">
	<span>Time between runs</span>
	<select class="select" bind:value={form.everySecs}>
		{#each periods as seconds (seconds)}<option value={seconds}>{period(seconds)}</option>{/each}
	</select>
</label>
{#if !appendOnly}
	<fieldset>
		<legend>Snapshots to keep</legend>
		<div class="row">
			{#each KEEP_LABELS as [unit, label] (unit)}
				<label><span class="hint">{label}</span><input class="input" type="number" required min="0" max="65535" bind:value={form.keep[unit]} /></label>
			{/each}
		</div>
		<p class="hint">Other snapshots are deleted once they are a day old.</p>
	</fieldset>
{/if}
<label class="field"><span>Folders to leave out, one on each line</span><textarea class="input" rows="2" spellcheck="false" autocapitalize="off" bind:value={form.excludes}></textarea></label>
<label class="field"><span>Speed limit in MB/s</span><input class="input" type="number" min="0.065" step="any" placeholder="Automatic" bind:value={form.megabytesPerSecond} /></label>
<label class="field"><span>Percent to read back each month, to find damage</span><input class="input" type="number" required min="0" max="100" bind:value={form.samplePercent} /></label>

<style>
	.row > label {
		flex: 1;
	}
</style>
