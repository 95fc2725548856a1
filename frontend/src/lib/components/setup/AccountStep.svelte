<!-- Creates the owner's account, unless an admin has one. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import type { UserInfo } from '$lib/api';
	import { OWNER_PAGES } from '$lib/state/screens';
	import { createOwner, isAdmin, stepHref } from '$lib/state/setup';
	import { Submission } from '$lib/state/submission.svelte';
	import ErrorNotice from '../ErrorNotice.svelte';
	import NewPassword from '../NewPassword.svelte';
	import Notice from '../Notice.svelte';
	import TextField from '../TextField.svelte';

	const { users }: { users: UserInfo[] } = $props();

	const owner = $derived(users.find((user) => isAdmin(user) && user.has_password));
	let name = $state('');
	let password = $state('');
	const submission = new Submission();

	const onsubmit = submission.handler(async () => {
		await createOwner(name.trim(), password);
		await goto(stepHref('machines'));
	});
</script>

{#if owner}
	<Notice tone="good" text="{owner.name} has an account, and manages this cluster." />
{:else}
	<p class="muted">With it you sign in on any device, see every file and manage the cluster.</p>
	<form class="card" {onsubmit}>
		<div class="body grid">
			<TextField label="Your name" required maxlength={40} autocomplete="username" bind:value={name} />
			<NewPassword user={name.trim()} bind:value={password} />
			<ErrorNotice text={submission.error} />
			<p><button class="button primary" disabled={submission.busy}>{submission.busy ? 'Creating…' : 'Create the account'}</button></p>
		</div>
	</form>
	<p class="muted small">If this replaces a lost cluster, add its machines and <a href={OWNER_PAGES.restore}>restore your backup</a> instead. That brings the accounts back.</p>
{/if}
