<!-- The versions of a name: what is read, what conflicts with it, and what was, as long as somebody remembers it. -->
<script lang="ts">
	import { api, type EarlierVersion, type VersionInfo } from '$lib/api';
	import { ago, bytes, dateTime, plural, shortId } from '$lib/format/format';
	import { nodeOf, visible } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import { live } from '$lib/state/live.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { bringBack } from '$lib/state/trash.svelte';
	import Copy from './Copy.svelte';
	import Dialog from './Dialog.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import Preview from './Preview.svelte';

	interface Props {
		name: string;
		/** Those that survive, the head first; none where the name was deleted. */
		versions: VersionInfo[];
		onchange: () => void;
	}
	const { name, versions, onchange }: Props = $props();

	interface Row {
		version: string;
		cid: string;
		size: number;
		content_type?: string | null;
		created_at: string;
		state: 'head' | 'conflict' | 'earlier' | 'collected';
		gone_at?: string;
	}

	let earlier = $state.raw<EarlierVersion[] | null>(null);
	let failed = $state(false);
	let busy = $state<string | null>(null);
	let showing = $state.raw<Row | null>(null);

	const SIGNS: Record<Row['state'], { tone: string; icon: IconName; word: string }> = {
		head: { tone: 'good', icon: 'check', word: 'current' },
		conflict: { tone: 'warn', icon: 'conflict', word: 'conflict' },
		earlier: { tone: 'plain', icon: 'retry', word: 'earlier' },
		collected: { tone: 'plain', icon: 'cross', word: 'collected' }
	};
	const head = $derived(versions.find((v) => v.head) ?? versions[0]);
	const rows = $derived<Row[]>([
		...versions.map((v): Row => ({ ...v, state: v.head ? 'head' : 'conflict' })),
		...(earlier ?? [])
			.filter((e) => versions.every((v) => v.version !== e.version))
			.map((e): Row => ({ ...e, state: e.held ? 'earlier' : 'collected' }))
	]);
	const known = $derived(new Set(rows.map((row) => row.version)));
	const forgotten = $derived(head?.supersedes.filter((version) => !known.has(version)).length ?? 0);

	/** Changes when there is another version, and at no other reading of the file's state. */
	const which = $derived(versions.map((v) => v.version).join());
	$effect(() => {
		void which;
		const abort = new AbortController();
		api.earlier(name, abort.signal).then(
			(found) => {
				earlier = found.versions;
				failed = false;
			},
			() => (failed = !abort.signal.aborted)
		);
		return () => abort.abort();
	});

	async function back(row: Row) {
		busy = row.version;
		try {
			await bringBack({ name, cid: row.cid, contentType: row.content_type ?? null }, head?.version);
			toasts.show(`The version of ${dateTime(row.created_at)} is back`, 'good');
			onchange();
		} catch (error) {
			toasts.fail('Restore', error);
		}
		busy = null;
	}
</script>

{#if rows.length || failed}
	<section class="card" aria-label="Versions">
		<header>
			<h2>Versions</h2>
			<span class="muted">{plural(rows.length, 'version')}</span>
		</header>
		<ul>
			{#each rows as row (row.version)}
				{@const sign = SIGNS[row.state]}
				<li data-version={row.version} data-state={row.state}>
					<span class="badge tone-{sign.tone}"><Icon name={sign.icon} size={13} />{sign.word}</span>
					<p class="what">
						<strong>{dateTime(row.created_at)}</strong>
						<span class="muted">by {nodeOf(row.version)}{row.gone_at ? `, ${head ? 'replaced' : 'deleted'} ${ago(row.gone_at, live.now)}` : ''}</span>
					</p>
					<p class="kind"><span class="number">{bytes(row.size, settings.units)}</span> <span class="muted break">{row.content_type ? visible(row.content_type) : 'no type'}</span></p>
					<p class="cid"><code title={row.cid}>{shortId(row.cid)}</code><Copy text={row.cid} label="Copy the CID of the version of {dateTime(row.created_at)}" /></p>
					<div class="deeds">
						{#if row.state === 'collected'}
							<span class="hint">its chunks are gone</span>
						{:else}
							{#if row.state === 'earlier'}
								<button class="button small" disabled={busy !== null} onclick={() => void back(row)}>{busy === row.version ? 'Restoring…' : 'Restore'}</button>
							{/if}
							<button class="button small bare square" aria-label="Preview the version of {dateTime(row.created_at)}" title="Preview" onclick={() => (showing = row)}
								><Icon name="eye" size={16} /></button
							>
							<button class="button small bare square" aria-label="Download the version of {dateTime(row.created_at)}" title="Download" onclick={() => void download(name, row.version)}
								><Icon name="download" size={16} /></button
							>
						{/if}
					</div>
				</li>
			{/each}
		</ul>
		<p class="hint note">
			{#if failed}Earlier versions are unavailable: the node did not answer.
			{:else if forgotten}This version replaced {plural(forgotten, 'other')} that no member remembers any more.
			{:else if rows.some((row) => row.state === 'earlier')}Earlier versions can be read and restored for about an hour after they were replaced.
			{:else}There is no earlier version. A replaced or deleted version can be restored for about an hour.{/if}
		</p>
	</section>
{/if}

{#if showing}
	{@const row = showing}
	<Dialog title="{visible(name)}, {dateTime(row.created_at)}" wide onclose={() => (showing = null)}>
		<Preview {name} version={row.version} size={row.size} contentType={row.content_type} />
	</Dialog>
{/if}

<style>
	li {
		display: grid;
		grid-template-columns: 104px minmax(170px, 1.5fr) minmax(120px, 1fr) 190px 190px;
		gap: 4px 16px;
		align-items: center;
		min-height: 48px;
		padding: 6px 16px;
		border-bottom: 1px solid var(--line);
	}
	.badge {
		justify-self: start;
	}
	.what,
	.kind {
		min-width: 0;
	}
	.what strong {
		font-weight: 560;
		font-variant-numeric: tabular-nums;
	}
	.kind .muted,
	.what .muted {
		display: block;
		overflow-wrap: anywhere;
	}
	.cid {
		display: flex;
		align-items: center;
		gap: 4px;
		min-width: 0;
	}
	.deeds {
		display: flex;
		justify-content: flex-end;
		align-items: center;
		gap: 4px;
	}
	.note {
		padding: 10px 16px;
	}
	@media (max-width: 1100px) {
		li {
			grid-template-columns: 104px minmax(0, 1fr) auto;
			padding-block: 10px;
		}
		.what {
			grid-column: 2 / -1;
		}
		.kind {
			grid-area: 2 / 2;
		}
		.cid {
			display: none;
		}
		.deeds {
			grid-area: 2 / 3;
		}
	}
	@media (max-width: 520px) {
		li {
			display: flex;
			flex-wrap: wrap;
		}
		.badge {
			order: 1;
		}
		.what {
			flex: 1 0 calc(100% - 130px);
		}
		.kind {
			order: 2;
			flex: 1 1 170px;
		}
		.deeds {
			order: 3;
		}
	}
</style>
