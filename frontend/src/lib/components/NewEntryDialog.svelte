<!-- Makes a folder, or an empty text file that then opens in the editor. -->
<script lang="ts">
	import { goto } from '$app/navigation';
	import { api, ApiError } from '$lib/api';
	import { fileHref } from '$lib/format/names';
	import { drafts } from '$lib/state/drafts.svelte';
	import { storedForm } from '$lib/state/existing';
	import NameDialog from './NameDialog.svelte';

	const { kind, prefix, onclose }: { kind: 'folder' | 'text file'; prefix: string; onclose: () => void } = $props();

	/** Neither `Dr. Smith` nor `Notes 24.12.2026` has one. */
	const EXTENSION = /\.[a-z][\w-]*$/i;

	async function makeText(typed: string): Promise<void> {
		const name = await storedForm(EXTENSION.test(typed) ? typed : `${typed}.txt`);
		await drafts.create(name);
		await goto(fileHref(name));
	}

	async function makeFolder(name: string): Promise<void> {
		await api.folders.make(await storedForm(`${name}/`));
		onclose();
	}

	async function make(name: string): Promise<void> {
		try {
			await (kind === 'folder' ? makeFolder(name) : makeText(name));
		} catch (error) {
			if (error instanceof ApiError && error.status === 412) throw new Error(`A ${kind} with this name already exists.`, { cause: error });
			throw error;
		}
	}
</script>

<NameDialog title="New {kind}" name="" within={prefix} verb="Make" onname={make} {onclose} />
