<!-- How files are spread over the machines, and the other choices. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type RedundancyGoal, type RedundancyStatus } from '$lib/api';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import Loaded from '$lib/components/Loaded.svelte';
	import RedundancyDialog from '$lib/components/storage/RedundancyDialog.svelte';
	import Subpage from '$lib/components/Subpage.svelte';
	import { bytes, plural } from '$lib/format/format';
	import { marginText, settingName } from '$lib/format/shards';
	import { live } from '$lib/state/live.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { settings } from '$lib/state/settings.svelte';

	const REFRESH_MS = 3_000;
	const CHOICES = [
		{ setting: '1', machines: 1, effect: 'If a disk fails, you need the backup.' },
		{ setting: '2', machines: 2, effect: 'One machine may be lost. Files take twice their size.' },
		{ setting: '3', machines: 3, effect: 'Two machines may be lost. Files take three times their size.' },
		{ setting: '2+1', machines: 3, effect: 'One machine may be lost. Large files take 1.5 times their size.' },
		{ setting: '4+2', machines: 6, effect: 'Two machines may be lost. Large files take 1.5 times their size.' },
		{ setting: '8+3', machines: 11, effect: 'Three machines may be lost. Large files take 1.4 times their size.' }
	];

	const redundancy = new Remote(api.redundancy.status);
	const machineCount = $derived(live.cluster?.roster?.members.length ?? Infinity);
	let goal = $state.raw<RedundancyGoal | null>(null);

	onMount(() => redundancy.poll(REFRESH_MS));

	function onclose(): void {
		goal = null;
		void redundancy.load();
	}

	function progressOf({ complete, unconverted_bytes, lacking_bytes }: RedundancyStatus): string {
		if (complete) return 'nothing is left to convert';
		if (unconverted_bytes) return `${bytes(unconverted_bytes, settings.units)} still to convert`;
		if (lacking_bytes) return `${bytes(lacking_bytes, settings.units)} still to copy`;
		return 'not confirmed by all machines yet';
	}
</script>

<Subpage title="Redundancy" parent={{ label: 'Cluster', href: '/cluster' }}>
	{#snippet actions()}<GuideLink page="CODING" section="choose-a-scheme" text="Help" />{/snippet}
	<Loaded remote={redundancy}>
		{#snippet children(status)}
			{@const { outlook } = status}
			{@const actual = status.redundancy === 'copies' ? String(status.copies) : status.redundancy}
			{@const advice = status.advice ?? status.fit_advice}
			<section class="card">
				<header><h2>Now: {settingName(actual)}{outlook.setting !== actual ? `, although ${outlook.setting} are chosen` : ''}</h2></header>
				<dl class="facts body">
					<dt>Room for files</dt>
					<dd>{bytes(outlook.usable_bytes, settings.units)}</dd>
					<dt>Saving</dt>
					<dd>{outlook.may_be_off > 0 ? `works with ${plural(outlook.may_be_off, 'machine')} off` : 'needs every machine'}</dd>
					<dt>Margin now</dt>
					<dd>{marginText(status.margin)}</dd>
					{#if outlook.witnesses.length}
						<dt>Witness</dt>
						<dd>{outlook.witnesses.join(', ')}: {outlook.tolerates > 0 ? 'stores files only while another machine is off' : 'stores no files with this setting'}</dd>
					{/if}
					<dt>Progress</dt>
					<dd>{progressOf(status)}</dd>
				</dl>
			</section>
			{#if advice}
				{@const advised = { setting: advice.outlook.setting, fit: advice.command.includes('--fit') }}
				<p class="notice tone-info">
					<Icon name="info" />
					<span>
						Since {advice.reason}, consider choosing {settingName(advised.setting)}{advised.fit ? ', spread by the size of the disks' : ''}.
						<button class="link" onclick={() => (goal = advised)}>Preview this</button>
					</span>
				</p>
			{/if}
			<section class="card">
				<header><h2>Choices</h2></header>
				<ul class="card-rows">
					{#each CHOICES as { setting, machines, effect } (setting)}
						<li class="row" data-setting={setting}>
							<div class="description">
								<h3 class="row wrap">{settingName(setting)}{#if setting === outlook.setting}<span class="badge tone-info"><Icon name="check" size={14} />chosen</span>{/if}</h3>
								<p class="muted">{effect} {#if machines > machineCount}<strong class="label">Needs {machines} machines.</strong>{/if}</p>
							</div>
							<button class="button small" aria-label="Preview {settingName(setting)}" onclick={() => (goal = { setting })}>Preview…</button>
						</li>
					{/each}
				</ul>
			</section>
			<p class="hint">Keep copies if machines are often off, or most files are small. Coded files are read more slowly.</p>
		{/snippet}
	</Loaded>
</Subpage>

{#if goal}<RedundancyDialog {goal} {onclose} />{/if}
