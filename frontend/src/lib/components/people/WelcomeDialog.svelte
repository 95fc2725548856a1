<!-- Shows a user's welcome link, once. -->
<script lang="ts">
	import type { Welcome } from '$lib/api';
	import { day } from '$lib/format/format';
	import { welcomeAddress } from '$lib/format/links';
	import { describeNewFolders } from '$lib/format/permissions';
	import { session } from '$lib/state/session.svelte';
	import Dialog from '../Dialog.svelte';
	import ScannableLink from '../ScannableLink.svelte';

	const { welcome, onclose }: { welcome: Welcome; onclose: () => void } = $props();
	const name = $derived(welcome.user.name);
	const note = $derived(describeNewFolders(welcome.user));
</script>

<Dialog title="Invite {name}" {onclose}>
	{#if note}<p class="notice tone-info break">{note}</p>{/if}
	<p class="break">{name} scans this code or opens the link, and chooses a password. Keep it private: it works once, until {day(Date.parse(welcome.expires))}.</p>
	<ScannableLink url={welcomeAddress(session.deviceOrigin, welcome.code, name)} label="Welcome link" />
	{#snippet actions()}<button data-first class="button primary" onclick={onclose}>Done</button>{/snippet}
</Dialog>
