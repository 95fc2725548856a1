<!-- The fields that say where a repository is: in a bucket, or on a machine's disk. -->
<script lang="ts">
	import type { TargetForm } from '$lib/format/backups';
	import { live } from '$lib/state/live.svelte';
	import TextField from '../TextField.svelte';

	let { form = $bindable() }: { form: TargetForm } = $props();
	const id = $props.id();

	const serverHasBucket = $derived(/[^/:]\/[^/\s]/.test(form.server));
</script>

<fieldset>
	<legend>Where</legend>
	<label class="choice"><input type="radio" name={id} value="bucket" bind:group={form.kind} /><span>An S3 bucket<span class="muted">, at a provider or a friend</span></span></label>
	<label class="choice"><input type="radio" name={id} value="disk" bind:group={form.kind} /><span>A disk<span class="muted">, such as a USB disk</span></span></label>
</fieldset>
{#if form.kind === 'bucket'}
	<TextField label="Server" required inputmode="url" placeholder="https://s3.example.com" bind:value={form.server} />
	<div class="pair">
		<TextField label="Bucket" required={!serverHasBucket} placeholder="my-bucket/folder" bind:value={form.bucket} />
		<TextField label="Region" placeholder="Automatic" bind:value={form.region} />
		<TextField label="Access key ID" required bind:value={form.keyId} />
		<TextField label="Secret key" required type="password" autocomplete="new-password" bind:value={form.secret} />
	</div>
{:else}
	<label class="field">
		<span>Machine</span>
		<select class="select" required bind:value={form.machine}>
			{#each live.alive as machine (machine.id)}<option>{machine.id}</option>{/each}
		</select>
	</label>
	<TextField label="Folder on the disk" required placeholder="/mnt/usb/kepler" hint="A folder inside the mount point." bind:value={form.folder} />
{/if}

<style>
	.pair {
		display: grid;
		grid-template-columns: repeat(2, minmax(0, 1fr));
		gap: var(--gap) 12px;
	}
</style>
