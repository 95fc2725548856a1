<!-- Makes an invitation for a new machine, shows the command to run there, and notices the machine's arrival. -->
<script lang="ts">
	import { api, type CreatedInvitation } from '$lib/api';
	import { minute } from '$lib/format/format';
	import { publicNameAdvice, settingsSource } from '$lib/format/installation';
	import { explain } from '$lib/state/explain';
	import { live } from '$lib/state/live.svelte';
	import ContainerInvitation from './ContainerInvitation.svelte';
	import Details from './Details.svelte';
	import Dialog from './Dialog.svelte';
	import GuideLink from './GuideLink.svelte';
	import Icon from './Icon.svelte';
	import NodeText from './NodeText.svelte';
	import Notice from './Notice.svelte';
	import Secret from './Secret.svelte';

	const { onclose }: { onclose: () => void } = $props();

	let busy = $state(false);
	let error = $state<string | null>(null);
	let made = $state.raw<CreatedInvitation | null>(null);
	let earlierMachines = $state.raw<string[]>([]);
	const newcomer = $derived(live.machines.find(({ id, state }) => (state === 'starting' || state === 'running') && !earlierMachines.includes(id)));

	async function make(): Promise<void> {
		busy = true;
		error = null;
		try {
			const { roster } = await api.cluster();
			earlierMachines = roster?.members ?? [];
			made = await api.access.invite();
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}
</script>

<Dialog title="Add a machine" {onclose}>
	{#if made}
		{#if newcomer?.state !== 'running'}
			<Secret label="Run on the new machine" text="kepler join {made.invitation}" />
			<p class="muted">Keep it private. If you installed the package, put <code>sudo</code> in front.</p>
		{/if}
		<div role="status">
			{#if newcomer?.state === 'running'}<Notice tone="good" text="{newcomer.id} has joined." />
			{:else}<Notice tone="plain" text={newcomer ? `${newcomer.id} is joining…` : 'Waiting for a new machine…'} />{/if}
		</div>
		{#if !newcomer}
			{#if made.local_only}<p class="row muted"><Icon name="home" size={16} />Works at home only.</p>{/if}
			<div>
				<ContainerInvitation invitation={made.invitation} members={earlierMachines} />
				<Details>
					<p>The invitation works once, until {minute(made.expires)}.</p>
					<p>The new machine must be able to reach {made.addresses.join(' or ')}.</p>
					{#if made.local_only}
						<p>
							For a machine elsewhere, forward the TCP and UDP ports of {live.me} on the router,
							<NodeText text={publicNameAdvice(settingsSource(live.machines, live.me))} />, and invite again.
						</p>
					{/if}
					{#each made.forecast?.lines ?? [] as line (line)}<p><NodeText text={line} /></p>{/each}
				</Details>
			</div>
		{/if}
	{:else}
		<p><GuideLink page="INSTALL" section="install-the-package" text="Install KeplerFS" /> on the new machine first.</p>
		<p><strong>Every machine can read and change all files.</strong> Invite only one that you trust.</p>
		{#if error}<p class="error" role="alert">{error}</p>{/if}
	{/if}
	{#snippet help()}<GuideLink page="INSTALL" section="add-a-machine" text="Help" />{/snippet}
	{#snippet actions()}
		{#if !made}<button class="button" onclick={onclose}>Cancel</button>{/if}
		<button data-first class="button primary" disabled={busy} onclick={made ? onclose : make}>{made ? 'Done' : busy ? 'Creating…' : 'Create invitation'}</button>
	{/snippet}
</Dialog>
