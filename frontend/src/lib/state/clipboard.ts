import { toasts } from './toasts.svelte';

/** Puts a text on the clipboard, also where the page is no secure context; says so if it cannot. */
export async function copyText(text: string): Promise<boolean> {
	try {
		if (navigator.clipboard) {
			await navigator.clipboard.writeText(text);
			return true;
		}
	} catch {
		// Tried the other way below.
	}
	const focused = document.activeElement;
	const area = document.createElement('textarea');
	area.value = text;
	area.className = 'hidden';
	// Only the topmost dialog can hold a selection. Safari does not focus a clicked button, so the last dialog is the fallback.
	const dialog = focused?.closest('dialog[open]') ?? [...document.querySelectorAll('dialog[open]')].at(-1);
	(dialog ?? document.body).append(area);
	area.select();
	const done = document.execCommand('copy');
	area.remove();
	if (focused instanceof HTMLElement) focused.focus();
	if (!done) toasts.show('The browser did not let this page use the clipboard.', 'bad');
	return done;
}
