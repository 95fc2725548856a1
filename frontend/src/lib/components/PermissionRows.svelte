<!-- Edits a list of folders, each with a permission. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api } from '$lib/api';
	import type { Choice } from '$lib/format/grants';
	import { rightsOf, rowProblem, type PermissionRow } from '$lib/format/permissions';
	import { Remote } from '$lib/state/remote.svelte';
	import Icon from './Icon.svelte';

	interface Props {
		legend: string;
		rows: PermissionRow[];
		/** A new row starts with the first. */
		choices: [choice: Choice, label: string][];
		/** The list may be empty, and each row must name its folder. Otherwise a blank row stands for all folders. */
		optional?: boolean;
	}
	let { legend, rows = $bindable(), choices, optional = false }: Props = $props();
	const id = $props.id();

	const MAX_ROWS = 32;

	const options = $derived(choices.map(([choice, label]) => ({ value: rightsOf(choice), label })));
	const problem = $derived(rowProblem(rows));
	const suggestions = new Remote((signal) => api.list({ delimiter: '/', limit: 1000 }, signal));
	onMount(() => suggestions.start());

	const add = () => rows.push({ rights: options[0]?.value ?? '', on: '' });
</script>

<fieldset>
	<legend>{legend}</legend>
	{#each rows as row, index (row)}
		<div class="permission">
			<input
				class="input"
				bind:value={row.on}
				list="{id}-folders"
				aria-label="In the folder"
				placeholder={optional ? 'Folder' : 'All folders'}
				required={optional}
				pattern=".*\S.*"
				spellcheck="false"
				autocomplete="off"
			/>
			<select class="select" bind:value={row.rights} aria-label="Permission">
				{#each options as { value, label } (value)}<option {value}>{label}</option>{/each}
				{#if !options.some(({ value }) => value === row.rights)}<option value={row.rights}>{row.rights}</option>{/if}
			</select>
			{#if optional || rows.length > 1}
				<button type="button" class="button bare square small" aria-label="Remove this permission" onclick={() => rows.splice(index, 1)}><Icon name="cross" size={16} /></button>
			{/if}
		</div>
	{/each}
	<datalist id="{id}-folders">{#each suggestions.value?.prefixes ?? [] as folder (folder)}<option value={folder}></option>{/each}</datalist>
	{#if problem}<p class="error" role="alert">{problem}</p>{/if}
	{#if rows.length < MAX_ROWS}
		<div><button type="button" class="button small" onclick={add}><Icon name="plus" size={16} />Add a folder</button></div>
	{/if}
</fieldset>

<style>
	.permission {
		display: flex;
		gap: 6px;
	}
	.input,
	.select {
		flex: 1 1 0;
		width: 0;
	}
	.select {
		flex-grow: 1.7;
	}
	@media (max-width: 480px) {
		.permission {
			flex-wrap: wrap;
			margin-bottom: 6px;
		}
		.input {
			flex-basis: 100%;
		}
	}
</style>
