<!-- Adds people, and shows their welcome links. -->
<script lang="ts">
	import type { UserInfo, Welcome } from '$lib/api';
	import Icon from '../Icon.svelte';
	import PersonDialog from '../people/PersonDialog.svelte';
	import WelcomeDialog from '../people/WelcomeDialog.svelte';

	const { users, onchange }: { users: UserInfo[]; onchange: () => void } = $props();

	let isAdding = $state(false);
	let welcome = $state.raw<Welcome>();

	function close(created?: Welcome): void {
		isAdding = false;
		welcome = created;
		onchange();
	}
</script>

<p class="muted">Each person gets a home folder and the folders that you share with them. They choose their own password from a link.</p>
<section class="card">
	<header>
		<h2>People</h2>
		<button class="button small" class:primary={users.length < 2} onclick={() => (isAdding = true)}><Icon name="plus" size={16} />Add a person</button>
	</header>
	<ul class="card-rows">
		{#each users as { name, has_password } (name)}
			<li class="row break"><Icon name="person" />{name}{#if !has_password}<span class="badge tone-plain"><Icon name="wait" size={14} />invited</span>{/if}</li>
		{:else}
			<li class="muted">There are no people yet.</li>
		{/each}
	</ul>
</section>

{#if isAdding}<PersonDialog onsaved={close} onclose={() => close()} />
{:else if welcome}<WelcomeDialog {welcome} onclose={() => close()} />{/if}
