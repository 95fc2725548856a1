/** The guide as scripts/guide.ts builds it. */
import { guideHref } from '../format/guide.ts';
import type { MarkdownNode } from './markdown';

/** Where the node serves `guide.json` and the pictures. */
export const GUIDE_FILES = '/_app/guide/';

export interface Guide {
	contents: MarkdownNode[];
	pages: GuidePage[];
	/** Each kind of problem, with the address of its section. */
	problems: [kind: string, href: string][];
}

export interface GuidePage {
	/** The file's name in lower case, without `.md`. */
	name: string;
	title: string;
	isReference: boolean;
	/** Everything below the title. A heading has its anchor as `id`. */
	nodes: MarkdownNode[];
}

export interface GuideSection {
	href: string;
	/** The page's title, for the text before the first heading. */
	heading: string;
	page: GuidePage;
	text: string;
}

const INLINE_TAGS = new Set(['a', 'code', 'em', 'strong', 's']);

function spacedText(node: MarkdownNode): string {
	if (typeof node === 'string') return node;
	const text = node.children.map(spacedText).join('');
	return INLINE_TAGS.has(node.tag) ? text : ` ${text} `;
}

/** The text on one line. */
export const textOf = (node: MarkdownNode): string => spacedText(node).replace(/\s+/g, ' ').trim();

export function sectionsOf(page: GuidePage): GuideSection[] {
	let section: GuideSection = { href: guideHref(page.name), heading: page.title, page, text: '' };
	const sections = [section];
	for (const node of page.nodes) {
		if (typeof node !== 'string' && node.attributes.id) {
			section = { href: guideHref(page.name, node.attributes.id), heading: textOf(node), page, text: '' };
			sections.push(section);
		} else section.text += `${textOf(node)} `;
	}
	return sections;
}
