/** Detects a finger that rests on the screen. Safari on iOS sends no `contextmenu` event for it. */
import { on } from 'svelte/events';

const HOLD_MS = 500;
/** A finger that moves further is scrolling. */
const SLOP_PX = 10;

/** Calls back for each long press, until the returned function is called. `onpress` returns whether it has handled it. */
export function whenLongPressed(onpress: (touch: Touch) => boolean): () => void {
	let timer: ReturnType<typeof setTimeout> | undefined;
	let origin: Touch | undefined;
	let isHandled = false;

	function cancel(): void {
		clearTimeout(timer);
		origin = undefined;
	}

	function start({ touches }: TouchEvent): void {
		cancel();
		isHandled = false;
		const touch = touches[0];
		if (!touch || touches.length > 1) return;
		origin = touch;
		timer = setTimeout(() => (isHandled = onpress(touch)), HOLD_MS);
	}

	function move({ touches }: TouchEvent): void {
		const touch = touches[0];
		if (origin && touch && Math.hypot(touch.clientX - origin.clientX, touch.clientY - origin.clientY) > SLOP_PX) cancel();
	}

	function end(event: TouchEvent): void {
		cancel();
		// Lifting the finger must not click what is now below it.
		if (isHandled && event.cancelable) event.preventDefault();
	}

	const stops = [
		cancel,
		on(window, 'touchstart', start, { passive: true }),
		on(window, 'touchmove', move, { passive: true }),
		on(window, 'touchend', end),
		on(window, 'touchcancel', cancel),
		// The same gesture would start to drag a row.
		on(window, 'dragstart', (event) => origin && event.preventDefault())
	];
	return () => stops.forEach((stop) => stop());
}
