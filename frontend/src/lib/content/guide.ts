/** The guide as scripts/guide.ts builds it, and its search. */
import { guideHref } from '../format/guide.ts';
import { folded } from '../format/names.ts';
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

const MAX_RESULTS = 30;
const EXCERPT_WORDS = 28;
const WORDS_BEFORE_MATCH = 6;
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

const wordsOf = (query: string): string[] => folded(query).split(/\s+/).filter(Boolean);

/** The best sections that have every word. A word counts most in a heading, and the guide goes before the reference. */
export function search(sections: GuideSection[], query: string): GuideSection[] {
	const words = wordsOf(query);
	if (words.length === 0) return [];
	const matches = sections.flatMap((section) => {
		const [heading, title, text] = [folded(section.heading), folded(section.page.title), folded(section.text)];
		const weights = words.map((word) => (heading.includes(word) ? 4 : 0) + (title.includes(word) ? 2 : 0) + (text.includes(word) ? 1 : 0));
		const score = weights.reduce((sum, weight) => sum + weight, section.page.isReference ? 0 : 3);
		return weights.includes(0) ? [] : [{ section, score }];
	});
	return matches.sort((a, b) => b.score - a.score).slice(0, MAX_RESULTS).map(({ section }) => section);
}

/** The part of a text around its first match. */
export function excerpt(text: string, query: string): string {
	const wanted = wordsOf(query);
	const words = text.trim().split(' ');
	const match = words.findIndex((word) => wanted.some((part) => folded(word).includes(part)));
	const start = Math.max(0, match - WORDS_BEFORE_MATCH);
	const end = start + EXCERPT_WORDS;
	return (start > 0 ? '… ' : '') + words.slice(start, end).join(' ') + (end < words.length ? ' …' : '');
}
