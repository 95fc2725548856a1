<!-- Makes an invitation for a new machine, and shows the command to run there. -->
<script lang="ts">
	import { api, type CreatedInvitation } from '$lib/api';
	import { dateTime } from '$lib/format/format';
	import { explain } from '$lib/state/explain';
	import Dialog from './Dialog.svelte';
	import Icon from './Icon.svelte';
	import NodeText from './NodeText.svelte';
	import Secret from './Secret.svelte';

	const { onclose }: { onclose: () => void } = $props();

	let busy = $state(false);
	let error = $state<string | null>(null);
	let made = $state.raw<CreatedInvitation | null>(null);

	async function make(): Promise<void> {
		busy = true;
		error = null;
		try {
			made = await api.access.invite();
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}
</script>

<Dialog title="Add a machine" {onclose}>
	{#if made}
		<Secret label="Run on the new machine" text="kepler join {made.invitation}" />
		<p>With the package installed, put <code>sudo</code> in front. The new machine must be able to reach {made.addresses.join(' or ')}.</p>
		{#if made.local_only}
			<p class="notice tone-warn">
				<Icon name="warn" /><span
					>This works only inside your network. For a machine elsewhere, forward one member's TCP and UDP ports on the router, run
					<code>kepler init --address PUBLIC_NAME</code> on that member, and invite again.</span
				>
			</p>
		{/if}
		{#each made.forecast?.lines ?? [] as line (line)}
			<p><NodeText text={line} /></p>
		{/each}
		<p class="muted">It works once, until {dateTime(made.expires)}, and is shown only now. <code>kepler invite --revoke</code> ends it early.</p>
	{:else}
		<p>Install KeplerFS on the new machine. One command with an invitation then makes it a member, also from behind a home router.</p>
		<p class="notice tone-warn"><Icon name="warn" />A member can read and change all files. Invite only machines that you trust, and send the invitation privately.</p>
		{#if error}<p class="error" role="alert">{error}</p>{/if}
	{/if}
	{#snippet actions()}
		{#if !made}<button class="button" onclick={onclose}>Cancel</button>{/if}
		<button data-first class="button primary" disabled={busy} onclick={made ? onclose : make}>{made ? 'Done' : busy ? 'Creating…' : 'Create invitation'}</button>
	{/snippet}
</Dialog>
