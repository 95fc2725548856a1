<!-- A machine's state: a colour, an icon and its word. -->
<script lang="ts">
	import type { Member } from '$lib/api';
	import { memberStyle } from '$lib/format/health';
	import { live } from '$lib/state/live.svelte';
	import Icon from './Icon.svelte';

	const { member }: { member: Member } = $props();
	const { word, tone, icon } = $derived(memberStyle(member, live.machines));
</script>

<span class="badge tone-{tone}" data-status={member.status}><Icon name={icon} size={14} />{word}</span>
