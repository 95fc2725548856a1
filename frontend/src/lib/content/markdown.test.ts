import markdownIt from 'markdown-it';
import { expect, it } from 'vitest';
import { parseMarkdown, type MarkdownNode } from './markdown';

/** A tree in a short notation: `tag[href](children)`. */
const outline = (nodes: MarkdownNode[]): string =>
	nodes.map((node) => (typeof node === 'string' ? node : `${node.tag}${node.attributes.href ? `[${node.attributes.href}]` : ''}(${outline(node.children)})`)).join('');
const parsed = (source: string): string => outline(parseMarkdown(markdownIt, source));

it('headings, lists, tables, code and links are rendered', () => {
	expect(parsed('# A &amp; *b*\n\n- [x] `c`\n- [d](https://example.org/)')).toBe('h2(A & em(b))ul(li(☑ code(c))li(a[https://example.org/](d)))');
	expect(parsed('| a |\n| - |\n| 1 |\n\n```\n<b>\n```')).toBe('table(thead(tr(th(a)))tbody(tr(td(1))))pre(<b>\n)');
});

it('raw HTML stays text', () => {
	expect(parsed('<script>alert(1)</script> <img src=x onerror=y>')).toBe('p(<script>alert(1)</script> <img src=x onerror=y>)');
});

it('only web and mail addresses become links', () => {
	for (const target of ['javascript:alert(1)', 'JaVa&#x53;cript:x', 'data:image/png;base64,AA', 'blob:x', 'file:///etc', '/v1/files/a', '//example.org', '#signin=x']) {
		expect(parsed(`[a](${target})\n\n[b]\n\n[b]: ${target}`), target).not.toMatch(/a\[/);
	}
});

it('an image is named and not loaded', () => {
	expect(parsed('![a cat](https://example.org/cat.png)')).toBe('p(span(Image: a cat))');
});

it('deep nesting is flattened', () => {
	const depth = (nodes: MarkdownNode[]): number => Math.max(0, ...nodes.map((node) => (typeof node === 'string' ? 0 : 1 + depth(node.children))));
	expect(depth(parseMarkdown(markdownIt, `${'*'.repeat(20_000)}a${'*'.repeat(20_000)}`))).toBeLessThan(50);
});
