<!-- What ends besides devices and app keys when a user is signed out everywhere. Without `user`, that is the signed-in one. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type UserInfo } from '$lib/api';
	import { signOutEffects } from '$lib/format/sharing';
	import { explain } from '$lib/state/explain';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';

	const { user }: { user?: UserInfo | undefined } = $props();

	const person = $derived(user ?? session.user);
	const provider = new Remote(api.oidc.status);
	onMount(() => provider.start());
</script>

{#each person ? signOutEffects(person, provider.value, !user) : [] as sentence (sentence)}<p class="break">{sentence}</p>{/each}
{#if provider.error}<p class="error break">A connection to a sign-in provider ends too, and could not be checked: {explain(provider.error)}</p>{/if}
