<!-- When a key or a link ends. -->
<script lang="ts">
	import { ENDS } from '$lib/format/links';

	let { value = $bindable(), extendsEnd = false }: { value: number; extendsEnd?: boolean } = $props();
	const id = $props.id();
</script>

<fieldset>
	<legend class="label">{extendsEnd ? 'Extend by' : 'Expires in'}</legend>
	<div class="row">
		{#each ENDS as [seconds, label] (seconds)}
			<label><input type="radio" name={id} value={seconds} bind:group={value} /><span>{seconds === 0 && extendsEnd ? 'No end' : label}</span></label>
		{/each}
	</div>
</fieldset>

<style>
	.row {
		gap: 0;
	}
	label {
		flex: 1;
		position: relative;
		display: grid;
		place-items: center;
		min-height: 36px;
		padding: 0 2px;
		white-space: nowrap;
		border: 1px solid var(--line-strong);
		margin-left: -1px;
		text-align: center;
		line-height: 1.2;
		cursor: pointer;
	}
	label:first-child {
		margin-left: 0;
		border-radius: var(--radius-small) 0 0 var(--radius-small);
	}
	label:last-child {
		border-radius: 0 var(--radius-small) var(--radius-small) 0;
	}
	label:hover {
		background: var(--hover);
	}
	label:has(:checked) {
		z-index: 1;
		border-color: var(--accent);
		background: var(--accent-soft);
		color: var(--accent);
		font-weight: 560;
	}
	label:has(:focus-visible) {
		z-index: 2;
		outline: 2px solid var(--accent);
		outline-offset: 2px;
	}
	input {
		position: absolute;
		inset: 0;
		width: 100%;
		height: 100%;
		margin: 0;
		opacity: 0;
		cursor: pointer;
	}
</style>
