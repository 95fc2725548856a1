<!-- Whether the browser keeps a key after its last tab is closed. -->
<script lang="ts">
	let { stay = $bindable() }: { stay: boolean } = $props();
</script>

<div>
	<label class="choice"><input type="checkbox" bind:checked={stay} />Stay signed in on this device</label>
	<p class="hint">{stay ? 'Anyone who uses this browser has your access until you sign out.' : 'You are signed out when you close the last tab of this page.'}</p>
</div>
