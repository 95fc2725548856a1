<!-- Takes the files that are dropped anywhere on the page, except on a folder. -->
<script lang="ts">
	import { hasFiles, receiveDropped } from '$lib/state/receiving';

	/** `over`: whether some are held over the page now. */
	let { prefix, over = $bindable(false) }: { prefix: string; over?: boolean } = $props();

	/** Elements that were entered and not left: a child is entered before its parent is left. */
	let entered = 0;

	const move = (event: DragEvent, by: number) => {
		if (!hasFiles(event)) return;
		entered = Math.max(0, entered + by);
		over = entered > 0;
	};

	function accept(event: DragEvent) {
		if (!event.dataTransfer || !hasFiles(event)) return;
		event.preventDefault();
		event.dataTransfer.dropEffect = 'copy';
	}

	function drop(event: DragEvent) {
		if (!event.dataTransfer || !hasFiles(event)) return;
		entered = 0;
		over = false;
		if (event.defaultPrevented) return;
		event.preventDefault();
		receiveDropped(prefix, event.dataTransfer);
	}
</script>

<svelte:window
	ondragenter={(e) => {
		accept(e);
		move(e, 1);
	}}
	ondragleave={(e) => move(e, -1)}
	ondragover={accept}
	ondrop={drop}
/>
