/** Rows, or files from the computer, that are dragged onto a folder. */
import type { Attachment } from 'svelte/attachments';
import { visible } from '$lib/format/names';
import { hasFiles, receiveDropped } from './receiving';
import { session } from './session.svelte';
import { toasts } from './toasts.svelte';

const TYPE = 'application/x-kepler-names';

/** Begins to drag these names. */
export function drag(event: DragEvent, names: string[]): void {
	if (!event.dataTransfer) return;
	event.dataTransfer.setData(TYPE, JSON.stringify(names));
	event.dataTransfer.effectAllowed = 'move';
}

/** Handles `dragover` on the window. A browser would leave the page to show a file that nothing accepts. */
export function refuseStrayFiles(event: DragEvent): void {
	if (event.defaultPrevented || !event.dataTransfer || !hasFiles(event)) return;
	event.preventDefault();
	event.dataTransfer.dropEffect = 'none';
}

/** The folder whose element is under what is being dragged, if any. */
export const folderUnder = ({ target }: DragEvent): string | undefined =>
	target instanceof Element ? target.closest<HTMLElement>('[data-folder]')?.dataset.folder : undefined;

/** Why files cannot be dropped into a folder, or null if they can. */
export const dropRefusal = (to: string): string | null => (session.may('add', to) ? null : `You may not add files to ${visible(to) || 'Files'}`);

/** Makes an element stand for the folder `to`. Dropped files are uploaded into it, and dropped rows go to `onmove`. */
export const dropInto =
	(to: string, onmove?: (names: string[], to: string) => void): Attachment<HTMLElement> =>
	(element) => {
		element.dataset.folder = to;
		const accepts = (event: DragEvent) => (hasFiles(event) ? session.may('add', to) : onmove && event.dataTransfer?.types.includes(TYPE));
		const over = (event: DragEvent) => {
			if (!accepts(event)) return;
			event.preventDefault();
			element.classList.add('drop-here');
		};
		const leave = (event: DragEvent) => {
			if (!(event.relatedTarget instanceof Node && element.contains(event.relatedTarget))) element.classList.remove('drop-here');
		};
		const drop = (event: DragEvent) => {
			element.classList.remove('drop-here');
			const refusal = hasFiles(event) && dropRefusal(to);
			if (!event.dataTransfer || !(refusal || accepts(event))) return;
			// This also keeps refused files out of the open folder.
			event.preventDefault();
			if (refusal) return toasts.show(refusal, 'bad');
			if (hasFiles(event)) return receiveDropped(to, event.dataTransfer);
			const names: unknown = JSON.parse(event.dataTransfer.getData(TYPE) || '[]');
			if (Array.isArray(names) && names.every((name) => typeof name === 'string')) onmove?.(names, to);
		};
		element.addEventListener('dragenter', over);
		element.addEventListener('dragover', over);
		element.addEventListener('dragleave', leave);
		element.addEventListener('drop', drop);
		return () => {
			element.removeEventListener('dragenter', over);
			element.removeEventListener('dragover', over);
			element.removeEventListener('dragleave', leave);
			element.removeEventListener('drop', drop);
		};
	};
