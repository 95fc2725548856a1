<!-- Leads to the first run while the cluster has no account. The summary's remedies cover the other steps. -->
<script lang="ts">
	import { api } from '$lib/api';
	import { OWNER_PAGES } from '$lib/state/screens';
</script>

{#await api.users.exist() then hasUsers}
	{#if !hasUsers}
		<div class="card">
			<p class="body row wrap spread">This cluster has no account yet.<a class="button primary" href={OWNER_PAGES.setup}>Continue the set-up</a></p>
		</div>
	{/if}
{/await}
