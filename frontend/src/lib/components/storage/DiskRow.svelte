<!-- One disk of a machine, with the actions that its state allows. -->
<script lang="ts">
	import { api, type DiskAction, type DiskStatus } from '$lib/api';
	import { actionsFor, chunkDirs, DATA_DIR_ID, DISK_ACTIONS, DISK_STATES, listedFolders } from '$lib/format/disks';
	import { bytes } from '$lib/format/format';
	import { newDiskAdvice, settingsSource } from '$lib/format/installation';
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import GuideLink from '../GuideLink.svelte';
	import NodeText from '../NodeText.svelte';
	import Notice from '../Notice.svelte';
	import SettingChange from '../SettingChange.svelte';

	interface Props {
		machine: string;
		disk: DiskStatus;
		/** All disks of the machine. */
		disks: DiskStatus[];
		onchange: () => void;
	}
	const { machine, disk, disks, onchange }: Props = $props();

	const { word, tone, advice } = $derived(DISK_STATES[disk.state]);
	const isRemovable = $derived(disk.state === 'drained' || disk.state === 'unused');
	const remarks = $derived([disk.detail, disk.warning, disk.copy_failure, disk.adopted?.failure].flatMap((text) => text ?? []));
	const size = (value: number) => bytes(value, settings.units);
	let chosen = $state<DiskAction | null>(null);
	let force = $state(false);

	function apply(action: DiskAction): Promise<unknown> {
		// A lost disk and the folder that took its place have the same path.
		const isAboutFolder = action === 'replace' || action === 'adopt';
		return api.disks.change(machine, { action, disk: isAboutFolder ? disk.path : (disk.id ?? disk.path), force });
	}

	function onclose(): void {
		chosen = null;
		force = false;
		onchange();
	}
</script>

<li class="grid tight" data-disk={disk.path}>
	<div class="row wrap">
		<h3 class="description"><code>{disk.path}</code> <span class="badge tone-{tone}">{word}</span></h3>
		{#each actionsFor(disk) as action (action)}
			<button class="button small" onclick={() => (chosen = action)}>{DISK_ACTIONS[action].label}…</button>
		{/each}
	</div>
	{#if disk.size > 0}
		<progress class="thick" aria-label="Used of {disk.path}" max={disk.size} value={disk.size - disk.free}></progress>
		<p class="hint number">{size(disk.free)} of {size(disk.size)} free. It holds {size(disk.bytes)} of your files{disk.id === DATA_DIR_ID ? ', and the database' : ''}.</p>
	{/if}
	{#if advice}<p>{advice}</p>{/if}
	{#each remarks as text, index (index)}<Notice tone="warn" {text} />{/each}
	{#if disk.adopted}<p class="muted">Its folder <code>adopted</code> has {size(disk.adopted.bytes)}. <a href="/cluster/health">Health</a> says when you can delete it.</p>{/if}
	{#if isRemovable}
		<p>To remove it:</p>
		<SettingChange {machine} name="CHUNK_DIRS" value={chunkDirs(listedFolders(disks).filter((path) => path !== disk.path))} />
	{/if}

	{#if chosen}
		{@const action = chosen}
		{@const { label, effect, danger } = DISK_ACTIONS[action]}
		<ActionDialog title="{label}: {disk.path} on {machine}" {label} {danger} action={() => apply(action)} {onclose}>
			{#if action === 'replace'}<p>First mount an empty disk at this path, and <NodeText text={newDiskAdvice(settingsSource(live.machines, machine))} />.</p>{/if}
			<p><NodeText text={effect} /></p>
			{#if danger && live.summary && live.summary.files.state !== 'safe'}<Notice tone="warn" text={live.summary.files.text} />{/if}
			{#if action === 'replace'}<label class="choice"><input type="checkbox" bind:checked={force} />Use the folder anyway if no separate disk is mounted there</label>{/if}
			{#snippet help()}<GuideLink page="DISKS" text="Help" />{/snippet}
		</ActionDialog>
	{/if}
</li>
