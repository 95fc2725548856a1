/**
 * Builds the guide that the node serves from `docs/`: its pages, the reference pages that they link to, and their pictures.
 *
 * The pages are parsed here, so the browser needs no parser. A link to a missing page or section fails the build. A link to
 * any other file of the repository becomes text.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { posix } from 'node:path';
import markdownIt from 'markdown-it';
import type { Plugin } from 'vite';
import { GUIDE_FILES, textOf, type Guide, type GuidePage } from '../src/lib/content/guide.ts';
import { element, externalLink, treeOf, type MarkdownElement, type MarkdownNode } from '../src/lib/content/markdown.ts';
import { anchorOf, guideHref } from '../src/lib/format/guide.ts';

const DOCS = new URL('../../docs/', import.meta.url);

const read = (path: string): string => readFileSync(new URL(path, DOCS), 'utf8');
const nameOf = (path: string): string => posix.basename(path, '.md').toLowerCase();

/** The guide, and the paths of its pictures in `docs/`. */
export function buildGuide(): { guide: Guide; pictures: Set<string> } {
	const chapters = readdirSync(new URL('guide', DOCS)).filter((name) => name.endsWith('.md')).sort().map((name) => `guide/${name}`);
	const references = chapters.flatMap((path) => [...read(path).matchAll(/\]\(\.\.\/(reference\/[\w-]+\.md)/g)].map(([, target = '']) => target));
	const paths = [...chapters, ...new Set(references.sort())];
	const pictures = new Set<string>();
	const parse = (path: string, source: string) => new PageParser(path, paths, pictures).parse(source);
	const pages = paths.map((path): GuidePage => {
		const [title = '', ...nodes] = parse(path, read(path));
		return { name: nameOf(path), title: textOf(title), isReference: !chapters.includes(path), nodes };
	});
	const [, contents] = /^## Guide\n(.*?)^## /ms.exec(read('README.md')) ?? [];
	if (!contents) throw new Error('docs/README.md has no section "Guide"');
	const guide = { contents: parse('README.md', contents), pages, problems: problemSections() };
	const links = [guide.contents, ...pages.map(({ nodes }) => nodes)].flat().flatMap(linksIn);
	const broken = brokenLinks(guide, [...links, ...guide.problems.map(([, href]) => href)]);
	if (broken.length > 0) throw new Error(`the guide has no such section: ${broken.join(', ')}`);
	return { guide, pictures };
}

/** The manual links each kind of problem to its section. A test of `kepler-health` keeps that complete. */
function problemSections(): Guide['problems'] {
	const links = read('reference/ALERTS.md').matchAll(/\[`([a-z-]+)`\]\(\.\.\/guide\/([\w-]+)\.md#([\w-]+)\)/g);
	return [...links].map(([, kind = '', page = '', section]) => [kind, guideHref(page, section)]);
}

/** The addresses that lead to no page or section of the guide. */
export function brokenLinks({ pages }: Guide, hrefs: string[]): string[] {
	const anchors = (nodes: MarkdownNode[]) => nodes.flatMap((node) => (typeof node === 'string' ? [] : (node.attributes.id ?? [])));
	const known = new Set(pages.flatMap(({ name, nodes }) => [guideHref(name), ...anchors(nodes).map((anchor) => guideHref(name, anchor))]));
	return hrefs.filter((href) => !known.has(href));
}

function linksIn(node: MarkdownNode): string[] {
	if (typeof node === 'string') return [];
	const { href } = node.attributes;
	return href?.startsWith('/') ? [href] : node.children.flatMap(linksIn);
}

class PageParser {
	readonly #anchorCounts = new Map<string, number>();

	/** `path` is this page and `paths` are all, relative to `docs/`. The page's pictures are added to `pictures`. */
	constructor(
		private readonly path: string,
		private readonly paths: string[],
		private readonly pictures: Set<string>
	) {}

	parse(source: string): MarkdownNode[] {
		const tokens = markdownIt({ html: true }).parse(source, {});
		return treeOf(tokens, { link: (href) => this.#link(href), image: (src, alt) => this.#image(src, alt) }).flatMap((node) => this.#adapt(node));
	}

	#resolve(relative: string): string {
		return relative === '' ? this.path : posix.join(posix.dirname(this.path), relative);
	}

	#link(href: string): MarkdownElement | null {
		if (/^\w+:/.test(href)) return externalLink(href);
		const [file = '', section] = href.split('#');
		const target = this.#resolve(file);
		const belongsToGuide = target.startsWith('guide/') || this.paths.includes(target);
		return belongsToGuide ? element('a', { href: guideHref(nameOf(target), section) }) : null;
	}

	#picture(src: string): string {
		const path = this.#resolve(src);
		this.pictures.add(path);
		return GUIDE_FILES + path;
	}

	#image(src: string, alt: string): MarkdownElement {
		return element('img', { src: this.#picture(src), alt });
	}

	/** The manual's only HTML is comments, and pictures with a form for each theme. */
	#html(text: string): MarkdownNode[] {
		if (/^\s*<!--/.test(text)) return [];
		if (!/^\s*<picture>/.test(text)) return [text];
		const attribute = (name: string) => new RegExp(` ${name}="([^"]*)"`).exec(text)?.[1] ?? '';
		const dark = element('source', { media: attribute('media'), srcset: this.#picture(attribute('srcset')) });
		return [element('p', {}, [element('picture', {}, [dark, this.#image(attribute('src'), attribute('alt'))])])];
	}

	/** Gives headings their level and anchor, and lets the keyboard scroll whatever may be wider than a phone. */
	#adapt(node: MarkdownNode): MarkdownNode[] {
		if (typeof node === 'string') return this.#html(node);
		if (node.tag === 'code') return [node];
		if (node.tag === 'pre') return [element('pre', { tabindex: '0' }, node.children)];
		const children = node.children.flatMap((child) => this.#adapt(child));
		if (node.tag === 'table') return [element('div', { class: 'scroll', tabindex: '0' }, [element('table', {}, children)])];
		if (node.tag === 'th' && textOf(node) === '') return [element('td')];
		if (/^h\d$/.test(node.tag)) return [element(`h${Number(node.tag[1]) - 1}`, { id: this.#anchor(textOf(node)) }, children)];
		return [element(node.tag, node.attributes, children)];
	}

	#anchor(heading: string): string {
		const anchor = anchorOf(heading);
		const earlier = this.#anchorCounts.get(anchor) ?? 0;
		this.#anchorCounts.set(anchor, earlier + 1);
		return earlier === 0 ? anchor : `${anchor}-${earlier}`;
	}
}

/** The content of each file, by the path in its URL. */
function guideFiles(): Map<string, Buffer> {
	const { guide, pictures } = buildGuide();
	const files = new Map([...pictures].map((path) => [GUIDE_FILES + path, readFileSync(new URL(path, DOCS))]));
	return files.set(`${GUIDE_FILES}guide.json`, Buffer.from(JSON.stringify(guide)));
}

export const guide: Plugin = {
	name: 'guide',
	generateBundle() {
		if (this.environment.name !== 'client') return;
		for (const [path, source] of guideFiles()) this.emitFile({ type: 'asset', fileName: path.slice(1), source });
	},
	configureServer({ middlewares }) {
		middlewares.use(({ url = '' }, response, next) => {
			const file = url.startsWith(GUIDE_FILES) && guideFiles().get(url);
			if (!file) return next();
			if (url.endsWith('.svg')) response.setHeader('Content-Type', 'image/svg+xml');
			response.end(file);
		});
	}
};
