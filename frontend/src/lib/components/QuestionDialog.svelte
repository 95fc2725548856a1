<!-- Shows the question that a move or a delete waits for. -->
<script lang="ts">
	import { plural } from '$lib/format/format';
	import { shortName } from '$lib/format/names';
	import { questions, type Question } from '$lib/state/questions.svelte';
	import Dialog from './Dialog.svelte';
	import ReplaceDialog from './ReplaceDialog.svelte';

	const { question }: { question: Question } = $props();
	const subject = $derived(question.names.length === 1 ? shortName(question.names[0] ?? '') : '');
	const accept = () => questions.reply('yes');
	const onclose = () => questions.reply('no');
</script>

{#if question.kind === 'taken'}
	<ReplaceDialog names={question.names} onreplace={accept} onboth={() => questions.reply('both')} {onclose} />
{:else}
	{@const { verb, names, consequences } = question}
	<Dialog title="{verb} {subject || plural(names.length, 'entry', 'entries')}?" {subject} {onclose}>
		{#each consequences as sentence (sentence)}<p class="break">{sentence}</p>{/each}
		{#snippet actions()}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button danger" onclick={accept}>{verb}</button>
		{/snippet}
	</Dialog>
{/if}
