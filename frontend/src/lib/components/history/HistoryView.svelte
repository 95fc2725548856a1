<!-- A folder's history: going back to a time, snapshots, the policy and the space. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { isKept, trashHref } from '$lib/format/history';
	import { shortName } from '$lib/format/names';
	import { Remote } from '$lib/state/remote.svelte';
	import GuideLink from '../GuideLink.svelte';
	import Icon from '../Icon.svelte';
	import HistoryOff from './HistoryOff.svelte';
	import HistoryPage from './HistoryPage.svelte';
	import Loaded from '../Loaded.svelte';
	import Snapshots from './Snapshots.svelte';
	import Space from './Space.svelte';
	import TimeChooser from './TimeChooser.svelte';

	const { prefix }: { prefix: string } = $props();

	const remote = new Remote((signal) => api.history.policy(prefix, undefined, signal));
	const reload = () => void remote.load();

	onMount(() => remote.start());
</script>

<HistoryPage {prefix} title={prefix === '' ? 'History' : `History of ${shortName(prefix)}`}>
	{#snippet actions()}<GuideLink page="HISTORY" text="Help" /><a class="button" href={trashHref(prefix)}><Icon name="trash" />Trash</a>{/snippet}
	<Loaded {remote}>
		{#snippet children(policy)}
			{#if !isKept(policy)}<HistoryOff {policy} onchange={reload} />{/if}
			{#if policy.reaches_back_to}
				{#if isKept(policy)}<TimeChooser {prefix} reach={Date.parse(policy.reaches_back_to)} />{/if}
				<Snapshots {prefix} />
				<Space {prefix} {policy} onchange={reload} />
			{/if}
		{/snippet}
	</Loaded>
</HistoryPage>
