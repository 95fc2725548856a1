<!-- The page to which the sign-in provider sends the browser back. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { goto } from '$app/navigation';
	import { capitalized } from '$lib/format/advice';
	import { finishVisit, takeVisit } from '$lib/state/provider-visit';
	import { Submission } from '$lib/state/submission.svelte';
	import SignInCard from './SignInCard.svelte';

	const visit = takeVisit();
	const submission = new Submission();
	const leave = () => goto(visit?.from ?? '/files/', { replaceState: true });

	function onsubmit(event: Event): void {
		event.preventDefault();
		void leave();
	}

	async function finish(): Promise<void> {
		if (!visit) throw new Error('This sign-in began in another tab or browser, or is over. Start again here.');
		await finishVisit(visit, new URLSearchParams(location.search));
		await leave();
	}

	onMount(() => void submission.run(finish));
</script>

<SignInCard title={visit?.purpose === 'connect' ? 'Connect your account' : 'Sign in'} {onsubmit}>
	{#if submission.error}
		<p class="error break" role="alert">{capitalized(submission.error)}</p>
		<button class="button primary">Back</button>
	{:else}
		<p class="muted" role="status">Checking the provider’s answer…</p>
	{/if}
</SignInCard>
