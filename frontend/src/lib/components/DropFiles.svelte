<!-- Takes files from friends: a place to drop them, and how far each is. -->
<script lang="ts">
	import { bytes, count, plural, rate, timeLeft } from '$lib/format/format';
	import { base, visible } from '$lib/format/names';
	import { settings } from '$lib/state/settings.svelte';
	import { uploads, type Upload } from '$lib/state/uploads.svelte';
	import FileDrops from './FileDrops.svelte';
	import FilePicker from './FilePicker.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import ReplaceDialog from './ReplaceDialog.svelte';
	import UploadErrors from './UploadErrors.svelte';
	import VirtualList from './VirtualList.svelte';

	const { prefix }: { prefix: string } = $props();

	let over = $state(false);
	let picker: FilePicker | undefined = $state();
	const sums = $derived(uploads.sums);

	const SIGNS: Partial<Record<Upload['state'], [IconName, string]>> = {
		present: ['check', 'plain'],
		done: ['check', 'good'],
		failed: ['warn', 'bad'],
		cancelled: ['minus', 'plain'],
		kept: ['minus', 'plain']
	};
	const sign = (item: Upload): [IconName, string] => SIGNS[item.state] ?? (item.state === 'waiting' ? ['wait', 'plain'] : ['upload', 'info']);

	function said(item: Upload): string {
		const size = bytes(item.file.size, settings.units);
		switch (item.state) {
			case 'sending':
				return `${bytes(item.sent, settings.units)} of ${size}, ${rate(item.rate, settings.units)}, ${timeLeft(item.file.size - item.sent, item.rate)}`;
			case 'finishing':
				return `${size}, almost there`;
			case 'done':
				return `${size}, arrived`;
			case 'present':
				return `${size}, already there`;
			case 'failed':
				return item.error ?? 'Upload failed';
			case 'cancelled':
				return 'Cancelled';
			case 'taken':
			case 'kept':
				return 'A file with this name already exists';
			default:
				return `${size}, waiting`;
		}
	}
</script>

<FileDrops {prefix} bind:over />

<section class="zone" class:over aria-label="Send files">
	<Icon name="upload" size={34} />
	<p><strong>Drop files here</strong><span class="muted">, whole folders too</span></p>
	<button class="button primary" onclick={() => picker?.open()}>Choose files</button>
	<FilePicker bind:this={picker} {prefix} />
</section>

{#if uploads.items.length > 0}
	<section class="card" aria-label="Files that you send" data-testid="uploads">
		<header>
			<h2 aria-live={sums.unfinished === 0 ? 'polite' : 'off'}>
				{#if sums.unfinished > 0}Sending, {count(sums.done)} of {plural(sums.done + sums.unfinished + sums.failed, 'file')} arrived
				{:else if sums.failed > 0}{plural(sums.failed, 'file')} did not arrive
				{:else if sums.done === 0 && sums.present > 0}{plural(sums.present, 'file was', 'files were')} already there
				{:else}{sums.done === 1 ? '1 file has' : `${count(sums.done)} files have`} arrived. Thank you!{/if}
			</h2>
			{#if sums.failed > 0}<button class="button small" onclick={() => uploads.retryFailed()}>Try again</button>{/if}
		</header>
		{#if sums.unfinished > 0}<progress max="1" value={sums.total > 0 ? sums.sent / sums.total : 0} aria-label="All files"></progress>{/if}
		<UploadErrors />
		<VirtualList items={uploads.ordered} height={60} key={(item) => item.id} role="list" label="Files that you send">
			{#snippet row(item)}
				{@const [icon, tone] = sign(item)}
				{@const name = visible(base(item.receipt?.name ?? item.name))}
				<div class="item" role="listitem" data-state={item.state} data-name={item.name}>
					<span class="tone-{tone} sign"><Icon name={icon} /></span>
					<div class="what">
						<p class="cut" translate="no">{name}</p>
						<p class="hint cut number" class:error={item.state === 'failed'} title={said(item)}>{said(item)}</p>
						{#if item.state === 'sending' || item.state === 'finishing'}
							<progress max={item.file.size || 1} value={item.sent} aria-label="Progress of {name}"></progress>
						{/if}
					</div>
					{#if item.state === 'failed' || item.state === 'cancelled'}
						<button class="button bare square small" aria-label="Send {name} again" onclick={() => uploads.retry(item)}><Icon name="retry" size={16} /></button>
					{:else if !item.ended}
						<button class="button bare square small" aria-label="Cancel {name}" onclick={() => uploads.cancel(item)}><Icon name="cross" size={16} /></button>
					{/if}
				</div>
			{/snippet}
		</VirtualList>
	</section>
{/if}

{#if uploads.taken.length > 0}
	<ReplaceDialog
		names={uploads.taken.map((item) => item.name)}
		hasMore={sums.unfinished > uploads.taken.length}
		onreplace={(includesLater) => uploads.answer('replace', includesLater)}
		onboth={() => uploads.answer('both')}
		onclose={() => uploads.answer('keep')}
	/>
{/if}

<style>
	.zone {
		display: grid;
		justify-items: center;
		gap: 12px;
		padding: 40px 20px;
		border: 2px dashed var(--line-strong);
		border-radius: 16px;
		text-align: center;
	}
	.zone > :global(svg) {
		color: var(--accent);
	}
	.zone.over {
		border-color: var(--accent);
		background: var(--accent-soft);
	}
	/* A finger drops nothing. */
	@media (pointer: coarse) {
		.zone p {
			display: none;
		}
	}
	header + progress {
		margin: 0;
		border-radius: 0;
	}
	.item {
		display: flex;
		align-items: center;
		gap: 12px;
		height: 60px;
		padding: 0 10px 0 16px;
	}
	.sign {
		color: var(--tone);
	}
	.what {
		flex: 1;
		min-width: 0;
		line-height: 1.35;
	}
</style>
