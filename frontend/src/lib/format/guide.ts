/** Addresses in the guide, which the node serves from the pages of `docs/`. */

/** It is below a screen, because a new first segment would shadow a public bucket of that name. */
export const GUIDE_HREF = '/settings/guide';

/** `page` is the name of a file without `.md`, such as `THEFT`. `section` is a heading's anchor as on GitHub, such as `add-a-person`. */
export function guideHref(page: string, section?: string): string {
	return `${GUIDE_HREF}/${page.toLowerCase()}${section ? `#${section}` : ''}`;
}
