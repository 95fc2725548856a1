<!-- Removes a user, and says beforehand who keeps access to their folders. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type UserInfo } from '$lib/api';
	import { visible } from '$lib/format/names';
	import { sharedByOwner } from '$lib/format/sharing';
	import { Remote } from '$lib/state/remote.svelte';
	import ActionDialog from '../ActionDialog.svelte';
	import Loaded from '../Loaded.svelte';
	import OnlyAdminNotice from './OnlyAdminNotice.svelte';

	const { user, isOnlyAdmin, onclose }: { user: UserInfo; isOnlyAdmin: boolean; onclose: () => void } = $props();

	const remote = new Remote(async (signal) => sharedByOwner(user.name, await api.sharing.folders(signal)));
	onMount(() => remote.start());
</script>

<ActionDialog title="Remove {user.name}?" label="Remove" danger disabled={remote.loading} action={() => api.users.remove(user.name)} {onclose}>
	{#if isOnlyAdmin}<OnlyAdminNotice name={user.name} />{/if}
	<p>Their devices, app keys and links stop working. The files in {visible(user.home)} are kept.</p>
	<Loaded {remote}>
		{#snippet children(shared)}
			{#if shared.length > 0}
				<div>
					<p>These people keep their access:</p>
					<ul class="muted" translate="no">
						{#each shared as { folder, others } (folder)}<li>{visible(folder)}: {others.join(', ')}</li>{/each}
					</ul>
				</div>
			{/if}
		{/snippet}
	</Loaded>
</ActionDialog>
