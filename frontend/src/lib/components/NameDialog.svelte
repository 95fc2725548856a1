<!-- Asks for a name. -->
<script lang="ts">
	import { refuse } from '$lib/format/names';
	import Dialog from './Dialog.svelte';

	interface Props {
		title: string;
		/** The name to begin with. */
		name: string;
		/** A folder that the name is in, and which is not changed here. */
		within?: string;
		verb: string;
		onname: (name: string) => Promise<void>;
		onclose: () => void;
	}
	const { title, name, within = '', verb, onname, onclose }: Props = $props();
	// Only where it begins: the person changes it from there.
	// svelte-ignore state_referenced_locally
	let value = $state(name);
	let busy = $state(false);
	let error = $state<string | null>(null);
	const wrong = $derived(value === name ? null : refuse(within + value));
	const id = $props.id();

	async function submit(event: SubmitEvent) {
		event.preventDefault();
		if (value === name || wrong) return;
		busy = true;
		error = null;
		try {
			await onname(within + value);
		} catch (e) {
			error = e instanceof Error ? e.message : String(e);
		}
		busy = false;
	}

	/** The last segment without its ending is what people change. */
	const select = (event: FocusEvent & { currentTarget: HTMLInputElement }) => {
		const input = event.currentTarget;
		const start = name.lastIndexOf('/') + 1;
		const dot = name.lastIndexOf('.');
		input.setSelectionRange(start, dot > start ? dot : name.length);
	};
</script>

<Dialog {title} {onclose}>
	<form id="{id}-form" onsubmit={submit} class="grid">
		<label class="field">
			<span>{within === '' && name !== '' ? 'Name, with its folders' : 'Name'}</span>
			<input data-first onfocus={select} class="input" bind:value spellcheck="false" autocomplete="off" aria-describedby="{id}-said" aria-invalid={!!wrong} />
		</label>
		<p id="{id}-said" class={wrong || error ? 'error' : 'hint'} role={error ? 'alert' : undefined}>
			{wrong ?? error ?? (name === '' ? 'Use slashes for subfolders.' : `Use slashes for subfolders. ${verb === 'Rename' ? 'Share links to it stop working.' : 'No data is transferred.'}`)}
		</p>
	</form>
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={busy || value === name || !!wrong}>{busy ? 'Working…' : verb}</button>
	{/snippet}
</Dialog>
