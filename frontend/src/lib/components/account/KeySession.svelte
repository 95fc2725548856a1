<!-- What a browser without an account may do, and how it signs in or out. -->
<script lang="ts">
	import { describe } from '$lib/format/grants';
	import { session } from '$lib/state/session.svelte';
	import SignOutButton from '../signin/SignOutButton.svelte';
</script>

<section class="card">
	<header>
		<h2>Sign-in</h2>
		{#if session.signedIn}<SignOutButton small onsignout={() => void session.signOut()} />
		{:else}<button class="button small" onclick={() => (session.needed = true)}>Sign in with a key</button>{/if}
	</header>
	<div class="body grid tight break">
		<p>
			{#if !session.signedIn}This machine lets you in without signing in.
			{:else if session.me?.id === 'root'}Signed in as the administrator, without an account.
			{:else}Signed in with the key <code>{session.me?.id ?? ''}</code>.{/if}
		</p>
		<ul class="muted">
			{#each describe(session.me?.grants ?? []) as line (line)}<li>{line}</li>{/each}
		</ul>
		{#if session.signedIn}
			<label class="choice"><input type="checkbox" checked={session.stays} onchange={(e) => session.setStays(e.currentTarget.checked)} />Stay signed in on this device</label>
		{/if}
	</div>
</section>
