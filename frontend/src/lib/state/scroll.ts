/** Returns to a place on a page whose content is still loading. The router tries only once, while a list is empty. */

const USER_INPUT = ['pointerdown', 'keydown', 'wheel'];

let observer: ResizeObserver | undefined;

/** Scrolls towards `top` whenever the page grows, until it is there or the user takes over. */
export function restoreScroll(top: number): void {
	cancelScrollRestore();
	observer = new ResizeObserver(() => {
		scrollTo(0, top);
		if (scrollY >= top - 1) cancelScrollRestore();
	});
	observer.observe(document.body);
	for (const type of USER_INPUT) addEventListener(type, yieldToUser, { passive: true });
}

export function cancelScrollRestore(): void {
	observer?.disconnect();
	for (const type of USER_INPUT) removeEventListener(type, yieldToUser);
}

function yieldToUser(event: Event): void {
	const isBackSwipe = event instanceof WheelEvent && Math.abs(event.deltaX) >= Math.abs(event.deltaY);
	if (!isBackSwipe) cancelScrollRestore();
}
