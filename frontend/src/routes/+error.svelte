<script lang="ts">
	import { page } from '$app/state';
	import Icon from '$lib/components/Icon.svelte';
</script>

<svelte:head><title>Not found · KeplerFS</title></svelte:head>
<div class="page">
	<div class="empty">
		<Icon name="search" size={32} />
		<h1>{page.status === 404 ? 'There is no such page' : 'Something went wrong'}</h1>
		<p>{page.status === 404 ? 'Check the address.' : (page.error?.message ?? '')}</p>
		<a class="button" href="/">Start page</a>
	</div>
</div>
