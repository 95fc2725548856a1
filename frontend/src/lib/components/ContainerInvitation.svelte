<!-- Asks for the name of a new machine, and shows the compose file with which it joins. -->
<script lang="ts">
	import { composeFile, nameProblem } from '$lib/format/compose';
	import { IMAGE } from '$lib/release';
	import GuideLink from './GuideLink.svelte';
	import Secret from './Secret.svelte';
	import TextField from './TextField.svelte';

	const { invitation, members }: { invitation: string; members: string[] } = $props();

	let typed = $state('');
	const name = $derived(typed.trim().toLowerCase());
	const problem = $derived(nameProblem(name, members));
</script>

<details class="further">
	<summary>Use a container instead</summary>
	<div class="grid">
		<TextField label="Name of the new machine" placeholder="attic" bind:value={typed} />
		{#if !problem}
			<Secret label="compose.yaml" text={composeFile(IMAGE ?? 'keplerfs', name, invitation)} />
			{#if !IMAGE}<p>First <GuideLink page="DEPLOYMENT" section="run-in-containers" text="build the image" /> on that machine.</p>{/if}
			<p>Save the file in a new folder, and run <code>docker compose up --detach</code> there.</p>
		{:else if name}
			<p class="error" role="alert">{problem}</p>
		{/if}
	</div>
</details>
