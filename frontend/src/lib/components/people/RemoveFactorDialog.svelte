<!-- Removes the second factor of a user who lost their phone. -->
<script lang="ts">
	import { api } from '$lib/api';
	import ActionDialog from '../ActionDialog.svelte';

	const { user, onclose }: { user: string; onclose: () => void } = $props();
</script>

<ActionDialog title="Remove the second factor of {user}?" label="Remove second factor" danger action={() => api.secondFactors.remove(user)} {onclose}>
	<p>Their password alone will sign them in, so make sure that the request came from {user}.</p>
	<p class="hint">If a device was lost, also choose “Sign out everywhere”.</p>
</ActionDialog>
