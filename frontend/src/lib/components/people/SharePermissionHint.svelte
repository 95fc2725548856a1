<!-- Tells a member who can allow links. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { Remote } from '$lib/state/remote.svelte';

	// Only admins can give the permission, and they are members of every folder.
	const access = new Remote(api.sharing.folders);
	const admins = $derived((access.value?.[0]?.members ?? []).filter(({ role, through }) => role === 'owner' && through === '/').map(({ user }) => user));
	onMount(() => access.start());
</script>

Ask <strong>{admins.join(' or ') || 'the administrator'}</strong> to allow it, in your permissions under People.
