<!-- Files on their way in, at the corner of every screen. -->
<script lang="ts">
	import { bytes, count, duration, plural, rate, timeLeft } from '$lib/format/format';
	import { base, visible } from '$lib/format/names';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { uploads, type Upload } from '$lib/state/uploads.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import ReceiptDialog from './ReceiptDialog.svelte';
	import ReplaceDialog from './ReplaceDialog.svelte';
	import UploadErrors from './UploadErrors.svelte';
	import VirtualList from './VirtualList.svelte';

	let receiptOf = $state.raw<Upload | null>(null);
	let folded = $state(false);
	const sums = $derived(uploads.sums);
	const left = $derived(sums.total - sums.sent);
	/** Of small files it is their number that takes time. */
	const share = $derived(Math.min(sums.total > 0 ? sums.sent / sums.total : 1, sums.done / Math.max(1, sums.done + sums.unfinished) + 1 / Math.max(1, sums.unfinished)));
	const title = $derived(
		sums.unfinished > 0
			? sums.done > 0
				? `Uploading, ${count(sums.done)} of ${plural(sums.done + sums.unfinished + sums.failed, 'file')} stored`
				: `Uploading ${plural(sums.unfinished, 'file')}`
			: sums.failed > 0
				? `${plural(sums.failed, 'upload')} failed`
				: `${plural(sums.done, 'file')} stored${sums.present > 0 ? `, ${count(sums.present)} already there` : ''}`
	);
	const untilDone = $derived(
		uploads.rate > 0 || uploads.pace > 0
			? `${duration(Math.max(1, left / Math.max(uploads.rate, 1), uploads.pace > 0 ? sums.unfinished / uploads.pace : 0))} left`
			: 'waiting'
	);

	function said(item: Upload): string {
		switch (item.state) {
			case 'waiting':
				return `${bytes(item.file.size, settings.units)}, waiting`;
			case 'checking':
				return 'Checking for an existing file';
			case 'sending':
				return `${bytes(item.sent, settings.units)} of ${bytes(item.file.size, settings.units)}, ${rate(item.rate, settings.units)}, ${timeLeft(item.file.size - item.sent, item.rate)}`;
			case 'finishing':
				return 'Almost done';
			case 'taken':
				return 'A file with this name already exists';
			case 'kept':
				return 'Already exists; left unchanged';
			case 'present':
				return 'Already there; not uploaded again';
			case 'done': {
				const r = item.receipt?.replicas;
				const copies = r && !session.user ? `${r.acked} of ${plural(r.wanted, 'copy', 'copies')} stored` : 'stored';
				return `${item.skipped ? 'Already stored; not uploaded again' : bytes(item.file.size, settings.units)}, ${copies}`;
			}
			case 'failed':
				return item.error ?? 'Failed';
			case 'cancelled':
				return 'Cancelled';
		}
	}

	const ICONS: Record<Upload['state'], [IconName, string]> = {
		waiting: ['wait', 'plain'],
		checking: ['search', 'info'],
		sending: ['upload', 'info'],
		finishing: ['shield', 'info'],
		taken: ['info', 'warn'],
		kept: ['minus', 'plain'],
		present: ['check', 'plain'],
		done: ['check', 'good'],
		failed: ['warn', 'bad'],
		cancelled: ['minus', 'plain']
	};
</script>

{#if uploads.items.length > 0}
	<section class="dock card" aria-label="Uploads" data-testid="uploads">
		<header>
			<h2 aria-live={sums.unfinished === 0 ? 'polite' : 'off'}>{title}</h2>
			<button
				class="button bare square small"
				aria-expanded={!folded}
				aria-label={folded ? 'Show the uploads' : 'Collapse the uploads'}
				onclick={() => (folded = !folded)}><Icon name={folded ? 'up' : 'down'} /></button
			>
			{#if sums.unfinished === 0}
				<button class="button bare square small" aria-label="Close the uploads" onclick={() => uploads.clear()}><Icon name="cross" /></button>
			{/if}
		</header>
		{#if sums.unfinished > 0 || sums.failed > 0}
			<div class="state">
				{#if sums.unfinished > 0}
					<p class="hint number" data-testid="upload-total">
						{bytes(sums.sent, settings.units)} of {bytes(sums.total, settings.units)}, {rate(uploads.rate, settings.units)}{uploads.pace >= 2
							? `, ${plural(uploads.pace, 'file')}/s`
							: ''}, {untilDone}
					</p>
				{/if}
				<div class="row">
					<p class="error">{sums.failed > 0 && sums.unfinished > 0 ? `${count(sums.failed)} failed so far` : ''}</p>
					{#if sums.failed > 0}<button class="button small" onclick={() => uploads.retryFailed()}>Retry failed</button>{/if}
					{#if sums.unfinished > 1}<button class="button small" onclick={() => uploads.cancelAll()}>Cancel all</button>{/if}
				</div>
			</div>
		{/if}
		{#if sums.unfinished > 0}
			<progress max="1" value={share} aria-label="All uploads"></progress>
		{/if}
		{#if !folded}
			<UploadErrors />
			<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
			<div class="items" tabindex="0" role="group" aria-label="Uploads, one by one">
				<VirtualList items={uploads.ordered} height={56} key={(u) => u.id} role="list" label="Uploads" within>
					{#snippet row(item)}
						<div class="item" role="listitem" data-state={item.state} data-name={item.name}>
							<span class="tone-{ICONS[item.state][1]} sign"><Icon name={ICONS[item.state][0]} /></span>
							<div class="what">
								<p class="cut" translate="no" title={visible(item.name)}>{visible(base(item.name))}</p>
								<p class="hint cut number" class:error={item.state === 'failed'} title={said(item)}>{said(item)}</p>
								{#if item.state === 'sending' || item.state === 'finishing'}
									<progress max={item.file.size || 1} value={item.sent} aria-label="Progress of {visible(base(item.name))}"></progress>
								{/if}
							</div>
							{#if item.receipt && !session.user}
								<button class="button bare small" onclick={() => (receiptOf = item)}>Receipt</button>
							{:else if item.state === 'failed' || item.state === 'cancelled'}
								<button class="button bare square small" aria-label="Try {visible(base(item.name))} again" onclick={() => uploads.retry(item)}
									><Icon name="retry" size={16} /></button
								>
							{:else if !item.ended}
								<button class="button bare square small" aria-label="Cancel {visible(base(item.name))}" onclick={() => uploads.cancel(item)}
									><Icon name="cross" size={16} /></button
								>
							{/if}
						</div>
					{/snippet}
				</VirtualList>
			</div>
		{/if}
	</section>
{/if}

{#if uploads.taken.length > 0}
	<ReplaceDialog
		names={uploads.taken.map((item) => item.name)}
		keep={sums.count > uploads.taken.length ? 'Only the new ones' : 'Cancel'}
		hasMore={sums.unfinished > uploads.taken.length}
		onreplace={(includesLater) => uploads.answer('replace', includesLater)}
		onboth={() => uploads.answer('both')}
		onclose={() => uploads.answer('keep')}
	/>
{/if}

{#if receiptOf?.receipt}
	<ReceiptDialog receipt={receiptOf.receipt} onclose={() => (receiptOf = null)} />
{/if}

<style>
	.dock {
		position: fixed;
		z-index: 40;
		right: 20px;
		bottom: 20px;
		width: min(430px, calc(100vw - 28px));
		box-shadow: var(--shadow-high);
		max-height: calc(100dvh - 2 * var(--bar));
		overflow: hidden auto;
	}
	header {
		padding-right: 8px !important;
		gap: 6px !important;
		border-bottom: 0 !important;
	}
	.state {
		display: grid;
		gap: 4px;
		padding: 0 12px 10px 16px;
	}
	.state .error {
		flex: 1;
	}
	.items {
		max-height: min(320px, 42vh);
		overflow-y: auto;
		border-top: 1px solid var(--line);
	}
	.items:focus-visible {
		outline-offset: -2px;
	}
	.item {
		display: flex;
		align-items: center;
		gap: 11px;
		height: 56px;
		padding: 0 8px 0 16px;
	}
	.sign {
		color: var(--tone);
	}
	.what {
		flex: 1;
		min-width: 0;
		line-height: 1.35;
	}
	header + progress,
	.state + progress {
		margin: 0;
		border-radius: 0;
	}
	@media (max-width: 760px) {
		.dock {
			right: 14px;
			bottom: calc(var(--bar) + 14px + env(safe-area-inset-bottom));
		}
	}
</style>
