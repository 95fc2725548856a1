<!-- The dynamic DNS name that follows a running machine. Its update URL is a secret, and is dropped with the dialog. -->
<script lang="ts">
	import { api, type HttpsStatus } from '$lib/api';
	import { minute } from '$lib/format/history';
	import { live } from '$lib/state/live.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Notice from '../Notice.svelte';
	import TextField from '../TextField.svelte';

	const { follow, onchange }: { follow: HttpsStatus['follow']; onchange: () => void } = $props();

	let dialog = $state<'start' | 'stop' | null>(null);
	let url = $state('');
	let machines = $state('');

	const start = () => api.https.follow({ url: url.trim(), nodes: machines.split(/[\s,]+/).filter(Boolean), every_secs: follow?.every_secs });

	function edit(): void {
		machines = follow?.nodes.join(', ') ?? live.me ?? '';
		dialog = 'start';
	}

	function onclose(): void {
		dialog = null;
		url = '';
		onchange();
	}
</script>

<section class="card" aria-label="Dynamic DNS">
	<header><h2>Dynamic DNS</h2></header>
	<div class="body grid">
		{#if follow}
			<dl class="facts">
				<dt>Provider</dt>
				<dd>{follow.provider}</dd>
				<dt>Follows</dt>
				<dd>{follow.nodes.join(', then ')}</dd>
				<dt>Last update</dt>
				<dd>{follow.updated_at ? `from ${follow.holder}, ${minute(follow.updated_at)}` : 'none yet'}</dd>
			</dl>
			{#if follow.is_updating}<Notice tone="plain" text="An update is under way." />{/if}
			{#if follow.problem}<div role="alert"><Notice tone="bad" text="The name may not lead to a running machine: {follow.problem}" /></div>{/if}
		{:else}
			<p class="muted">With machines in several homes, the cluster can point your name at a home that works. In one home, let the router update the name.</p>
		{/if}
		<p class="row wrap">
			<button class="button" onclick={edit}>{follow ? 'Change' : 'Set up'}…</button>
			{#if follow}<button class="button danger" onclick={() => (dialog = 'stop')}>Stop…</button>{/if}
		</p>
	</div>
</section>

{#if dialog === 'start'}
	<ActionDialog title="Update a dynamic DNS name" label="Save" action={start} {onclose}>
		<TextField label="Update URL" data-first required type="url" hint="From your provider, without an IP address in it." bind:value={url} />
		<TextField label="Machines, the preferred one first" required hint="Each needs ports 443 and 80 forwarded to it. No router may update the same name." bind:value={machines} />
		{#snippet help()}<GuideLink page="ADDRESS" section="across-homes" text="Help" />{/snippet}
	</ActionDialog>
{:else if dialog === 'stop'}
	<ActionDialog title="Stop the updates?" label="Stop" danger action={api.https.unfollow} {onclose}>
		<p>The name keeps its last address, and the update URL is deleted.</p>
	</ActionDialog>
{/if}
