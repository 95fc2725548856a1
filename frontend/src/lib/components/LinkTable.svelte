<!-- The links from the answering node to the other members: their path and what was measured on them. -->
<script lang="ts">
	import type { Member } from '$lib/api';
	import { bitRate, linkPath, milliseconds } from '$lib/format/network';

	const { me, members }: { me: string; members: Member[] } = $props();
</script>

<section class="card" aria-label="Links">
	<header><h2 class="cut">Links from {me}</h2></header>
	<table class="table">
		<thead>
			<tr><th>To</th><th>Path</th><th class="right">Round trip</th><th class="right rate">Send</th><th class="right rate">Receive</th></tr>
		</thead>
		<tbody>
			{#each members as member (member.id)}
				<tr data-link={member.id}>
					<th scope="row" class="break">{member.id}</th>
					<td>{linkPath(member)}</td>
					<td class="right number">{milliseconds(member.link?.round_trip_ms)}</td>
					<td class="right number rate">{bitRate(member.link?.send_bytes_per_second)}</td>
					<td class="right number rate">{bitRate(member.link?.receive_bytes_per_second)}</td>
				</tr>
			{/each}
		</tbody>
	</table>
	<p class="hint body">Throughput is that of the latest large transfers. A relayed link uses the uplink of a third machine.</p>
</section>

<style>
	tbody th {
		color: inherit;
	}
	.right {
		white-space: nowrap;
	}
	@media (max-width: 560px) {
		.rate {
			display: none;
		}
	}
</style>
