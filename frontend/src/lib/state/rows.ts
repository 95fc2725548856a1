/** Events on the rows and tiles of a list. Each has its name in `data-row`, and its link is marked `data-opens`. */
import { tick } from 'svelte';

export const rowAt = (target: EventTarget | null): HTMLElement | null => (target instanceof Element ? target.closest('[data-row]') : null);

export const linkOf = (row: Element | null | undefined): HTMLElement | null => row?.querySelector('[data-opens]') ?? null;

/** Brings a row into sight and focuses it. `reveal` makes a virtual list render it. */
export async function focusRow(name: string, reveal: () => void): Promise<void> {
	reveal();
	await tick();
	const link = linkOf([...document.querySelectorAll<HTMLElement>('[data-row]')].find((row) => row.dataset.row === name));
	link?.focus({ preventScroll: true });
	link?.scrollIntoView({ block: 'center' });
}

/** Whether a click is meant for a row's checkbox or for one of its buttons. */
export const isOnControl = ({ target }: Event): boolean => !!(target as Element).closest('input, label, button:not([data-opens])');

export const isOnLink = ({ target }: Event): boolean => !!(target as Element).closest('[data-opens]');

/** Whether a key belongs to a text field, a dialog or a menu, and so is no shortcut of the page. */
export function isKeyTaken({ target, defaultPrevented }: KeyboardEvent): boolean {
	const isTyping = target instanceof Element && target.matches('input:not([type=checkbox]), textarea, select');
	// A dialog loses the focus when its focused button is disabled.
	return defaultPrevented || isTyping || !!document.querySelector('dialog[open], [role=menu]');
}
