<!-- The card that turns the user's own second factor on and off. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import { plural } from '$lib/format/format';
	import { Remote } from '$lib/state/remote.svelte';
	import Loaded from '../Loaded.svelte';
	import DisableFactorDialog from './DisableFactorDialog.svelte';
	import EnableFactorDialog from './EnableFactorDialog.svelte';
	import RecoveryCodesDialog from './RecoveryCodesDialog.svelte';

	const { user }: { user: string } = $props();

	const FEW_CODES = 3;

	const factors = new Remote(api.secondFactors.list);
	const own = $derived(factors.value?.find((factor) => factor.user === user));
	let dialog = $state<'enable' | 'disable' | null>(null);
	let recoveryCodes = $state.raw<string[] | null>(null);

	onMount(() => factors.start());

	function onclose(): void {
		dialog = null;
		void factors.load();
	}
</script>

<section class="card">
	<header>
		<h2>Second factor</h2>
		{#if factors.value}<button class="button small" onclick={() => (dialog = own ? 'disable' : 'enable')}>{own ? 'Turn off…' : 'Turn on…'}</button>{/if}
	</header>
	<Loaded remote={factors}>
		<p class="body muted">
			{#if own}
				<strong>On.</strong> Signing in takes your password and a code from your authenticator app. You have {plural(own.recovery_codes_left, 'recovery code')} left.
				{#if own.recovery_codes_left <= FEW_CODES}For new ones, turn this off and on again.{/if}
			{:else}
				<strong>Off.</strong> With an authenticator app on your phone, a stolen password is not enough to sign in.
			{/if}
		</p>
	</Loaded>
</section>

{#if dialog === 'enable'}<EnableFactorDialog onenabled={(codes) => (recoveryCodes = codes)} {onclose} />
{:else if dialog === 'disable'}<DisableFactorDialog {onclose} />
{:else if recoveryCodes}<RecoveryCodesDialog {user} codes={recoveryCodes} onclose={() => (recoveryCodes = null)} />{/if}
