<!-- The disks of one machine, and the command that adds one. -->
<script lang="ts">
	import { api, type Member } from '$lib/api';
	import { chunkDirs, listedFolders } from '$lib/format/disks';
	import { Remote } from '$lib/state/remote.svelte';
	import Dialog from '../Dialog.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Icon from '../Icon.svelte';
	import Loaded from '../Loaded.svelte';
	import SettingChange from '../SettingChange.svelte';
	import StatusBadge from '../StatusBadge.svelte';
	import TextField from '../TextField.svelte';
	import DiskRow from './DiskRow.svelte';

	const { member }: { member: Member } = $props();

	const REFRESH_MS = 3_000;

	const machine = $derived(member.id);
	const isAway = $derived(member.status === 'dead');
	const remote = new Remote((signal) => api.disks.list(machine, signal));
	let isAdding = $state(false);
	let folder = $state('');

	$effect(() => {
		if (!isAway) return remote.poll(REFRESH_MS);
	});
</script>

<section class="card" aria-label={machine}>
	<header>
		<h2 class="row wrap break">{machine}<StatusBadge {member} /></h2>
		{#if remote.value && !isAway}<button class="button small" onclick={() => (isAdding = true)}><Icon name="plus" size={16} />Add a disk</button>{/if}
	</header>
	{#if isAway}
		<p class="body muted">Its disks are shown when it is running again.</p>
	{:else}
		<Loaded {remote}>
			{#snippet children(disks)}
				<ul class="card-rows">
					{#each disks as disk (`${disk.id} ${disk.path}`)}<DiskRow {machine} {disk} {disks} onchange={() => void remote.load()} />{/each}
				</ul>
			{/snippet}
		</Loaded>
	{/if}
</section>

{#if isAdding && remote.value}
	<Dialog title="Add a disk to {machine}" onclose={() => (isAdding = false)}>
		<p>Mount the disk below <code>/mnt</code>, <code>/media</code> or <code>/srv</code>, with <code>nofail</code> in <code>/etc/fstab</code>.</p>
		<TextField label="Its folder" data-first placeholder="/mnt/disk2" hint="The full path of an empty folder, without a comma." bind:value={folder} />
		{#if /^\/[^,]+$/.test(folder.trim())}
			<SettingChange {machine} name="CHUNK_DIRS" value={chunkDirs([...listedFolders(remote.value), folder.trim()])} addsFolder />
		{/if}
		{#snippet help()}<GuideLink page="DISKS" section="add-a-disk" text="Help" />{/snippet}
		{#snippet actions()}<button class="button primary" onclick={() => (isAdding = false)}>Done</button>{/snippet}
	</Dialog>
{/if}
