/** Horizontal swipes with a finger. */
import type { Attachment } from 'svelte/attachments';

const MIN_DISTANCE_PX = 50;
/** The height of a player's controls, where a drag seeks. */
const CONTROLS_PX = 80;

/** Moves an element with the finger, and calls `onswipe` with 1 for a swipe to the left and -1 for one to the right. */
export const swipe =
	(onswipe: (step: 1 | -1) => void): Attachment<HTMLElement> =>
	(element) => {
		const abort = new AbortController();
		const options = { signal: abort.signal, passive: true };
		let start: Touch | null = null;

		const reset = (): void => {
			start = null;
			element.style.translate = '';
		};
		/** How far the finger has moved sideways; 0 if it has moved mostly up or down. */
		const distance = ({ changedTouches: [touch] }: TouchEvent): number => {
			if (!start || !touch) return 0;
			const [x, y] = [touch.clientX - start.clientX, touch.clientY - start.clientY];
			return Math.abs(x) > Math.abs(y) ? x : 0;
		};
		const begin = ({ touches }: TouchEvent): void => {
			reset();
			const [touch] = touches;
			// After a pinch, one finger pans the magnified page.
			const isMagnified = (visualViewport?.scale ?? 1) > 1.01;
			if (touch && touches.length === 1 && !isMagnified && !isOnControls(touch)) start = touch;
		};
		const end = (event: TouchEvent): void => {
			const moved = distance(event);
			reset();
			if (Math.abs(moved) >= MIN_DISTANCE_PX) onswipe(moved < 0 ? 1 : -1);
		};

		element.addEventListener('touchstart', begin, options);
		element.addEventListener('touchmove', (event) => (element.style.translate = `${distance(event)}px`), options);
		element.addEventListener('touchend', end, options);
		element.addEventListener('touchcancel', reset, options);
		return () => {
			abort.abort();
			reset();
		};
	};

const isOnControls = ({ target, clientY }: Touch): boolean =>
	target instanceof HTMLMediaElement && clientY > target.getBoundingClientRect().bottom - CONTROLS_PX;
