<!-- Chunks down, nodes across: who owns what, who has it, what is missing and why. -->
<script lang="ts">
	import type { ChunkInfo, Located, Member } from '$lib/api';
	import { ago, bytes, plural, shortId } from '$lib/format/format';
	import { isConverting, isLost, isShort, piecesOf, shardsOn } from '$lib/format/shards';
	import { settings } from '$lib/state/settings.svelte';
	import Copy from './Copy.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import VirtualList from './VirtualList.svelte';

	interface Props {
		chunks: ChunkInfo[];
		leaves: number;
		members: Member[];
		/** How many copies there are to be. There may be fewer owners, where a member is dead and no other can take its place. */
		wanted: number;
		me: string | null;
		now: number;
		/** Who hashed its copy when, and who would own what; where the node tells. */
		located?: Located | null;
		/** The node that is supposed to be down. */
		down?: string;
		ondown?: (node: string) => void;
	}
	const { chunks, leaves, members, wanted, me, now, located = null, down = '', ondown }: Props = $props();

	const ROW = 40;
	/** More columns than this are no map: only nodes that have to do with the file are shown. */
	const MOST_COLUMNS = 16;

	const nodes = $derived.by(() => {
		const involved = new Set(chunks.flatMap((c) => [...c.owners, ...c.holders]));
		const all = members.filter((m) => m.status !== 'left' || involved.has(m.id)).map((m) => m.id);
		const known = [...new Set([...all, ...involved])].sort();
		return known.length <= MOST_COLUMNS ? known : known.filter((id) => involved.has(id)).slice(0, MOST_COLUMNS);
	});
	const verified = $derived(
		new Map(located?.chunks.map((c) => [c.cid, new Map(c.holders.map((h) => [h.node, h.verified_at ?? null]))]))
	);
	/** Of the node that is chosen: the answer for the one before may still be shown. */
	const heirs = $derived(new Map(located?.if_down === down ? located.chunks.map((c) => [c.cid, c.owners_if_down ?? null]) : []));
	const states = $derived(new Map(members.map((m) => [m.id, m.status])));
	const lacking = $derived(chunks.filter((c) => isShort(c, wanted)).length);
	const lost = $derived(chunks.filter(isLost).length);
	const coded = $derived(chunks.some((c) => c.coding));
	const converting = $derived(chunks.filter(isConverting).length);

	interface Cell {
		tone: string;
		icon: IconName;
		word: string;
		why: string;
	}

	function cell(chunk: ChunkInfo, node: string): Cell | null {
		const owns = chunk.owners.includes(node);
		const holds = chunk.holders.includes(node);
		const at = verified.get(chunk.cid)?.get(node) ?? (node === me ? chunk.verified_at : null);
		const heir = down !== '' && (heirs.get(chunk.cid)?.includes(node) ?? false);
		const shards = shardsOn(chunk, node);
		const [shard] = shards;
		if (shard && down !== node) {
			const why = `${node} holds ${shards.map((s) => `${s.parity ? 'parity' : 'data'} shard ${s.index} of ${s.scheme}`).join(' and ')}`;
			const word = `${shard.parity ? 'parity' : 'data'} ${shard.index}`;
			if (!owns || shard.scheme !== chunk.coding?.redundancy) return { tone: 'info', icon: 'copy', word, why: `${why}, which is deleted once the owners have their pieces` };
			return { tone: 'good', icon: at ? 'shield' : 'check', word, why: `${why}${at ? `; last verified ${ago(at, now)}` : ''}` };
		}
		if (holds && down !== node && chunk.coding && chunk.coding.redundancy !== 'copies') {
			return { tone: 'info', icon: 'copy', word: 'copy', why: `${node} holds a whole copy, which is to be converted to ${chunk.coding.redundancy}` };
		}
		if (holds && owns) {
			const why = `${node} owns and holds it${at ? `; last verified ${ago(at, now)}` : ''}`;
			if (down === node) return { tone: 'plain', icon: 'minus', word: 'if down', why: `${node} is assumed to be down` };
			return at ? { tone: 'good', icon: 'shield', word: 'verified', why } : { tone: 'good', icon: 'check', word: 'has it', why };
		}
		if (heir && !owns) return { tone: 'info', icon: 'arrow', word: 'would own', why: `${node} would own it if ${down} were down` };
		if (holds) return { tone: 'info', icon: 'copy', word: 'extra', why: `${node} has a surplus copy, which is deleted once the owners have theirs` };
		if (owns) {
			const state = states.get(node);
			if (state === 'dead' || state === 'suspect') return { tone: 'bad', icon: 'cross', word: 'away', why: `${node} owns it and is ${state}` };
			return { tone: 'warn', icon: 'wait', word: 'missing', why: `${node} owns it and does not have it yet: it is queued or will be repaired` };
		}
		return null;
	}
</script>

<div class="summary" data-testid="chunk-summary">
	{#if lost > 0}
		<span class="badge tone-bad"><Icon name="cross" size={14} />{plural(lost, 'chunk')} {coded ? 'with too few reachable shards or copies' : 'without a reachable copy'}</span>
	{:else if lacking > 0}
		<span class="badge tone-warn"><Icon name="warn" size={14} />{plural(lacking, 'chunk')} short of a {coded ? 'shard or copy' : 'copy'}</span>
	{:else if converting > 0}
		<span class="badge tone-info"><Icon name="arrow" size={14} />{plural(converting, 'chunk')} to be converted</span>
	{:else}
		<span class="badge tone-good"><Icon name="check" size={14} />{coded ? 'every owner has its shard or copy' : 'every owner has every chunk'}</span>
	{/if}
	<span class="hint grow">{plural(leaves, 'chunk')} of data{chunks.length > leaves ? `, ${plural(chunks.length - leaves, 'manifest node')}` : ''}</span>
	{#if located && ondown}
		<label class="row hint">
			If this node were down
			<select class="select" value={down} onchange={(e) => ondown(e.currentTarget.value)}>
				<option value="">none</option>
				{#each nodes as node (node)}<option value={node}>{node}</option>{/each}
			</select>
		</label>
	{/if}
</div>

<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<div class="scroll map" tabindex="0" role="region" aria-label="Map of chunks by nodes">
	<div role="table" aria-label="Chunks by nodes" aria-rowcount={chunks.length + 1} style:--columns={nodes.length} class="grid-table">
		<div role="rowgroup">
			<div role="row" class="line head" aria-rowindex="1">
				<span role="columnheader">Chunk</span>
				<span role="columnheader" class="right">Size</span>
				{#each nodes as node (node)}
					<span role="columnheader" class="center cut" title={node}
						><a href="/nodes/{encodeURIComponent(node)}">{node}</a></span
					>
				{/each}
				<span role="columnheader" class="right">{coded ? 'Pieces' : 'Copies'}</span>
			</div>
		</div>
		<div class="rows">
			<VirtualList items={chunks.map((chunk, i) => ({ chunk, i }))} height={ROW} key={(c) => c.i} label="Chunks" within>
				{#snippet row({ chunk, i })}
					<div role="row" class="line" aria-rowindex={i + 2}>
						<span role="rowheader" class="row id"
							><span class="muted number">{i < leaves ? i + 1 : '⊢'}</span><code title={chunk.cid}>{shortId(chunk.cid, 10, 5)}</code><Copy
								text={chunk.cid}
								label="Copy the CID of the chunk"
							/></span
						>
						<span role="cell" class="right number">{chunk.size === null || chunk.size === undefined ? '–' : bytes(chunk.size, settings.units)}</span>
						{#each nodes as node (node)}
							{@const c = cell(chunk, node)}
							<span role="cell" class="center">
								{#if c}<span class="mark tone-{c.tone}" title={c.why}><Icon name={c.icon} size={15} /><span class="word">{c.word}</span></span>
								{:else}<span class="none" title="{node} does not own it"><span class="hidden">not an owner</span></span>{/if}
							</span>
						{/each}
						<span role="cell" class="right number">{piecesOf(chunk)}</span>
					</div>
				{/snippet}
			</VirtualList>
		</div>
	</div>
</div>

<style>
	.summary {
		display: flex;
		flex-wrap: wrap;
		align-items: center;
		gap: 8px 14px;
		margin-bottom: 12px;
	}
	.grow {
		flex: 1;
	}
	.grid-table {
		min-width: calc(364px + var(--columns) * 100px);
	}
	.rows {
		max-height: 440px;
		overflow-y: auto;
		overflow-x: hidden;
	}
	.line {
		display: grid;
		grid-template-columns: minmax(214px, 1.4fr) 74px repeat(var(--columns), minmax(92px, 1fr)) 58px;
		align-items: center;
		gap: 0 8px;
		height: 40px;
		border-bottom: 1px solid var(--line);
	}
	.head {
		height: 34px;
		color: var(--muted);
		font-size: 0.93rem;
		font-weight: 560;
	}
	.head a {
		color: inherit;
	}
	.right {
		text-align: right;
	}
	.center {
		text-align: center;
	}
	.id {
		gap: 8px;
	}
	.id code {
		white-space: nowrap;
	}
	.id .muted {
		min-width: 1.6em;
		text-align: right;
	}
	.mark {
		display: inline-flex;
		align-items: center;
		justify-content: center;
		gap: 5px;
		width: 100%;
		max-width: 104px;
		height: 26px;
		border-radius: 6px;
		background: var(--tone-soft);
		color: var(--tone);
		font-size: 0.89rem;
		font-weight: 540;
	}
	.none {
		display: inline-block;
		width: 12px;
		height: 2px;
		border-radius: 2px;
		background: var(--line);
		vertical-align: middle;
	}
</style>
