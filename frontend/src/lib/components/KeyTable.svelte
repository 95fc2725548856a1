<!-- Keys and links: what each may do, until when, and when it was last used. Only the rows in sight exist. -->
<script lang="ts">
	import type { KeyInfo } from '$lib/api';
	import { ago, dateTime, day } from '$lib/format/format';
	import { describeKey } from '$lib/format/grants';
	import type { KeyList } from '$lib/state/keys.svelte';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import Icon, { type IconName } from './Icon.svelte';
	import VirtualList from './VirtualList.svelte';

	interface Props {
		list: KeyList;
		onshow: (key: KeyInfo) => void;
		onrevoke: (key: KeyInfo) => void;
	}
	const { list, onshow, onrevoke }: Props = $props();

	const SIGNS: Record<KeyInfo['kind'], IconName> = { key: 'key', link: 'link', public: 'eye' };
	const WORDS: Record<KeyInfo['kind'], string> = { key: 'key', link: 'link', public: 'for everybody' };
	const isOthersLink = ({ kind, user }: KeyInfo) => kind === 'link' && !!user && user !== session.user?.name;
	const ended = (key: KeyInfo) => !!key.expires && Date.parse(key.expires) <= live.now;
	const end = (key: KeyInfo) => (!key.expires ? 'never' : ended(key) ? `ended ${ago(key.expires, live.now)}` : day(Date.parse(key.expires)));
</script>

<div role="table" aria-label="Keys and links" aria-rowcount={list.rows.length + 1} aria-busy={list.loading}>
	<div role="rowgroup">
		<div role="row" class="line head" aria-rowindex="1">
			<span role="columnheader">Name</span>
			<span role="columnheader" class="c-may">May</span>
			<span role="columnheader" class="c-end">Ends</span>
			<span role="columnheader" class="c-used">Last used</span>
			<span role="columnheader" class="c-maker">Created by</span>
			<span role="columnheader"><span class="hidden">Revoke</span></span>
		</div>
	</div>
	<VirtualList items={list.rows} height={56} key={(key) => key.id} label="Keys and links">
		{#snippet row(key, index)}
			{@const [first = '', ...others] = describeKey(key)}
			{@const kind = key.is_device ? 'device' : key.has_password ? 'link with a password' : WORDS[key.kind]}
			{@const name = key.name || WORDS[key.kind]}
			<div role="row" class="line" class:ended={ended(key)} aria-rowindex={index + 2} data-key={key.id}>
				<span role="rowheader" class="row">
					<span class="sign" title={kind}><Icon name={key.is_device ? 'phone' : key.has_password ? 'lock' : SIGNS[key.kind]} /><span class="hidden">{kind}</span></span>
					<span class="two">
						<button class="link cut" onclick={() => onshow(key)}><span translate="no">{name}</span>{key.is_device && key.id === session.me?.id ? ' (this device)' : ''}{#if isOthersLink(key)}<span class="narrow-only">, by <span translate="no">{key.user}</span></span>{/if}</button>
						<span class="hint narrow">
							<span class="cut">{first}{others.length ? `, ${others.length} more` : ''}</span>
							{#if key.expires}<span class="number">{ended(key) ? end(key) : `until ${end(key)}`}</span>
							{:else if key.last_used}<span class="number">{ago(key.last_used, live.now)}</span>{/if}
						</span>
					</span>
				</span>
				<span role="cell" class="c-may cut" title={describeKey(key).join('\n')}>{first}<span class="muted">{others.length ? `, ${others.length} more` : ''}</span></span>
				<span role="cell" class="c-end number" title={key.expires ? dateTime(key.expires) : undefined}>{end(key)}</span>
				<span role="cell" class="c-used number" class:muted={!key.last_used} title={key.last_used ? dateTime(key.last_used) : undefined}>{key.last_used ? ago(key.last_used, live.now) : 'not yet'}</span>
				<span role="cell" class="c-maker cut muted">{list.maker(key)}</span>
				<span role="cell"><button class="button bare square small" aria-label="Revoke {name}" title="Revoke" onclick={() => onrevoke(key)}><Icon name="trash" size={16} /></button></span>
			</div>
		{/snippet}
	</VirtualList>
</div>

<style>
	.line {
		display: grid;
		grid-template-columns: minmax(0, 1fr) minmax(0, 1fr) 110px 100px minmax(0, 130px) 34px;
		align-items: center;
		gap: 0 16px;
		height: 56px;
		padding: 0 10px 0 16px;
		border-bottom: 1px solid var(--line);
	}
	.line:not(.head):hover {
		background: var(--hover);
	}
	.head {
		height: 38px;
		color: var(--muted);
		font-size: 0.93rem;
		font-weight: 560;
	}
	.sign {
		color: var(--accent);
	}
	.ended .sign,
	.ended .c-end {
		color: var(--muted);
	}
	.two {
		flex: 1;
		display: grid;
		min-width: 0;
	}
	.link {
		justify-self: start;
		max-width: 100%;
		color: var(--text);
		font-weight: 540;
		text-align: left;
	}
	.narrow {
		display: none;
	}
	@media (max-width: 1000px) {
		.line {
			grid-template-columns: minmax(0, 1fr) minmax(0, 1.3fr) 110px 100px 34px;
		}
		.c-maker {
			display: none;
		}
	}
	@media (max-width: 760px) {
		.line {
			grid-template-columns: minmax(0, 1fr) 40px;
			gap: 0 10px;
			padding: 0 6px 0 14px;
		}
		.c-may,
		.c-end,
		.c-used {
			display: none;
		}
		.narrow {
			display: flex;
			gap: 10px;
			min-width: 0;
			justify-content: space-between;
			line-height: 1.3;
			white-space: nowrap;
		}
	}
</style>
