<!-- The field for a new password. It can be made visible, so the user need not type it twice. -->
<script lang="ts">
	import Icon from './Icon.svelte';

	let { user, value = $bindable() }: { user: string; value: string } = $props();
	const id = $props.id();
	let isVisible = $state(false);
</script>

<!-- Password managers store the password under this name. -->
<input hidden readonly autocomplete="username" value={user} />
<div class="field">
	<label class="label" for={id}>New password</label>
	<span class="row">
		<input
			{id}
			data-first
			class="input"
			type={isVisible ? 'text' : 'password'}
			required
			minlength="8"
			maxlength="256"
			autocomplete="new-password"
			autocapitalize="off"
			spellcheck="false"
			aria-describedby="{id}-hint"
			bind:value
		/>
		<button type="button" class="button square" aria-label="Show the password" aria-pressed={isVisible} onclick={() => (isVisible = !isVisible)}><Icon name="eye" /></button>
	</span>
	<span id="{id}-hint" class="hint">At least 8 characters.</span>
</div>
