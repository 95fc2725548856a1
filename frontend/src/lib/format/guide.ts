/** Addresses in the guide, which the node serves from the pages of `docs/`. */

/** It is below a screen, because a new first segment would shadow a public bucket of that name. */
export const GUIDE_HREF = '/settings/guide';

/** `page` is the name of a file without `.md`, such as `THEFT`. `section` is a heading's anchor as on GitHub, such as `add-a-person`. */
export function guideHref(page: string, section?: string): string {
	return `${GUIDE_HREF}/${page.toLowerCase()}${section ? `#${section}` : ''}`;
}

export const isGuide = ({ pathname }: URL): boolean => pathname === GUIDE_HREF || pathname.startsWith(`${GUIDE_HREF}/`);

/** A heading's anchor, as GitHub makes it. */
export const anchorOf = (heading: string): string => heading.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, '').replaceAll(' ', '-');

export interface GuidePlace {
	page: string;
	section?: string;
}

/** For a problem or a remedy without a section of its own. */
export const GENERAL_ADVICE: GuidePlace = { page: 'TROUBLESHOOTING', section: 'health-is-not-ok' };

/** The guide leads from here to the section about a kind of problem. */
export const problemHref = (kind: string): string => `${GUIDE_HREF}?problem=${encodeURIComponent(kind)}`;

/** A node names a page by its file, with the heading of a section in quotes before or after it. */
const MENTION = /(?:"([^"]+)" in )?docs\/guide\/([A-Z\d-]+)\.md(?:, "([^"]+)")?/g;

/** Splits a node's text at the pages of the guide that it names. */
export function splitAtGuide(text: string): (string | (GuidePlace & { text: string }))[] {
	const parts = [];
	let end = 0;
	for (const match of text.matchAll(MENTION)) {
		const [whole, before, page = '', after] = match;
		const heading = before ?? after;
		const link = heading ? { page, section: anchorOf(heading), text: `“${heading}” in the guide` } : { page, text: 'the guide' };
		parts.push(text.slice(end, match.index), link);
		end = match.index + whole.length;
	}
	return [...parts, text.slice(end)];
}
