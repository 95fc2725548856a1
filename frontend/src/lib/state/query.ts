import { goto } from '$app/navigation';

/** Removes a query such as `?add` once its dialog has closed, so that a reload does not open it again. */
export function dropQuery(flag: string): void {
	if (location.search === `?${flag}`) void goto(location.pathname, { replaceState: true, keepFocus: true, noScroll: true });
}
