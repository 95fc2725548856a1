/**
 * Turns Markdown into a tree that is safe to show.
 *
 * No HTML is produced or parsed. The tree has only the tags listed here, links only to web and mail addresses, and no
 * images, so a stored file can neither run a script nor make the browser send a request.
 */
import type markdownIt from 'markdown-it';
import type { Token } from 'markdown-it';

export type MarkdownNode = string | MarkdownElement;

export interface MarkdownElement {
	tag: string;
	attributes: Record<string, string>;
	children: MarkdownNode[];
}

/** The elements for links and images. A link without an element shows only its content. */
export interface MarkdownTargets {
	link(href: string): MarkdownElement | null;
	image(src: string, alt: string): MarkdownElement;
}

const STORED_FILE_TARGETS: MarkdownTargets = {
	link: externalLink,
	image: (src, alt) => element('span', { 'data-image': '', title: src }, [alt ? `Image: ${alt}` : 'Image'])
};

const PLAIN_TAGS = new Set(['p', 'blockquote', 'ul', 'ol', 'li', 'em', 'strong', 's', 'table', 'thead', 'tbody', 'tr', 'th', 'td']);
/** Thousands of nested emphases would overflow the stack of the renderer. */
const MAX_DEPTH = 40;

/** Parses `source` with the markdown-it library, which the caller has loaded. */
export function parseMarkdown(library: typeof markdownIt, source: string): MarkdownNode[] {
	return treeOf(library({ html: false, linkify: true }).parse(source, {}), STORED_FILE_TARGETS);
}

/** Only the guide, which is part of the build, has other `targets` than a stored file. */
export function treeOf(tokens: Token[], targets: MarkdownTargets): MarkdownNode[] {
	const root = element('div');
	append(root, tokens, 0, targets);
	return root.children;
}

/** Appends a flat list of opening, closing and leaf tokens to `root`, which is at `depth`. */
function append(root: MarkdownElement, tokens: Token[], depth: number, targets: MarkdownTargets): void {
	const open = [root];
	for (const token of tokens) {
		const parent = open.at(-1) ?? root;
		if (token.nesting === -1) open.pop();
		else if (token.nesting === 1) {
			const child = token.hidden || depth + open.length > MAX_DEPTH ? null : container(token, targets);
			if (child) parent.children.push(child);
			open.push(child ?? parent);
		} else if (token.type === 'inline') {
			if (parent.tag === 'li') markTask(parent, token);
			append(parent, token.children ?? [], depth + open.length, targets);
		} else parent.children.push(leaf(token, targets));
	}
}

/** The element for an opening token; null if only its content is shown. */
function container(token: Token, targets: MarkdownTargets): MarkdownElement | null {
	// The page has its own h1.
	if (token.type === 'heading_open') return element(`h${Math.min(6, Number(token.tag.slice(1)) + 1)}`);
	if (token.type === 'link_open') return targets.link(attribute(token, 'href'));
	if (!PLAIN_TAGS.has(token.tag)) return null;
	const start = attribute(token, 'start');
	const [, alignment] = /^text-align:(center|right)$/.exec(attribute(token, 'style')) ?? [];
	return element(token.tag, { ...(start ? { start } : {}), ...(alignment ? { 'data-align': alignment } : {}) });
}

function leaf(token: Token, targets: MarkdownTargets): MarkdownNode {
	switch (token.type) {
		case 'softbreak':
			return '\n';
		case 'hardbreak':
			return element('br');
		case 'hr':
			return element('hr');
		case 'code_inline':
			return element('code', {}, [token.content]);
		case 'code_block':
		case 'fence':
			return element('pre', {}, [token.content]);
		case 'image':
			return targets.image(attribute(token, 'src'), token.content);
		default:
			return token.content;
	}
}

export function externalLink(href: string): MarkdownElement | null {
	return /^(https?:\/\/|mailto:)/i.test(href) ? element('a', { href, target: '_blank', rel: 'noopener noreferrer' }) : null;
}

/** Shows the `[ ]` or `[x]` at the start of a list item as a box. */
function markTask(item: MarkdownElement, { children }: Token): void {
	const first = children?.[0];
	if (first?.type !== 'text' || !/^\[[ x]\] /i.test(first.content)) return;
	first.content = (first.content[1] === ' ' ? '☐' : '☑') + first.content.slice(3);
	item.attributes['data-task'] = '';
}

const attribute = (token: Token, name: string): string => String(token.attrGet(name) ?? '');

export const element = (tag: string, attributes: Record<string, string> = {}, children: MarkdownNode[] = []): MarkdownElement => ({ tag, attributes, children });
