<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Certificate from '$lib/components/https/Certificate.svelte';
	import DynamicDns from '$lib/components/https/DynamicDns.svelte';
	import Loaded from '$lib/components/Loaded.svelte';
	import Subpage from '$lib/components/Subpage.svelte';
	import { Remote } from '$lib/state/remote.svelte';

	const REFRESH_MS = 2_000;

	const https = new Remote(api.https.status);
	const onchange = () => void https.load();
	onMount(() => https.poll(REFRESH_MS));
</script>

<Subpage title="HTTPS" parent={{ label: 'Settings', href: '/settings' }}>
	{#snippet actions()}<GuideLink page="HTTPS" text="Help" />{/snippet}
	<Loaded remote={https}>
		{#snippet children(status)}
			<Certificate {status} {onchange} />
			<DynamicDns follow={status.follow} {onchange} />
		{/snippet}
	</Loaded>
</Subpage>
