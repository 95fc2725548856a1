import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { encodeName, filePath, readAttributes, readCounters } from './client';
import { EventParser, readEvent } from './events';
import { mismatches } from './schemas';

const reference = readFileSync(new URL('../../../../docs/reference/API.md', import.meta.url), 'utf8');

describe('docs/openapi.json', () => {
	it("accepts the manual's example of an error", () => {
		const example = /^## Errors$[\s\S]*?```json\n([\s\S]*?)```/m.exec(reference)?.[1] ?? '';
		expect(mismatches('Problem', JSON.parse(example))).toEqual([]);
	});

	it('a missing field and an unknown one are noticed', () => {
		expect(mismatches('Link', { url: '/a' }).join()).toContain('expires_in_secs');
		expect(mismatches('Link', { url: '/a', expires_in_secs: 1, other: 1 }).join()).toContain('other');
	});
});

describe('names in paths', () => {
	it('keep their slashes and nothing else', () => {
		expect(encodeName('a b/ü?#%/c')).toBe('a%20b/%C3%BC%3F%23%25/c');
		expect(encodeName('a\\b')).toBe('a%5Cb');
		expect(filePath('x', { version: 'n.1.2', download: true })).toBe('/v1/files/x?version=n.1.2&download=1');
		expect(filePath('x', { download: false })).toBe('/v1/files/x');
	});
});

describe('attributes', () => {
	it('are read from their header as JSON has them', () => {
		expect(readAttributes('mtime=2026-03-01T12%3A00%3A00.5Z&mode=644&x=50%25%FF%C3%BC')).toEqual({ mtime: '2026-03-01T12:00:00.5Z', mode: '644', x: '50%25%FF%C3%BC' });
		expect(readAttributes(null)).toEqual({});
	});
});

describe('events', () => {
	it('are cut from any pieces', () => {
		const stream = 'retry: 2000\n\n: heartbeat\n\nevent: ready\ndata: {"type":"ready","ready":true}\n\ndata: a\ndata: b\n\n';
		for (let size = 1; size < stream.length; size += 1) {
			const parser = new EventParser();
			const found: string[] = [];
			for (let at = 0; at < stream.length; at += size) found.push(...parser.push(stream.slice(at, at + size)));
			expect(found, `pieces of ${size}`).toEqual(['{"type":"ready","ready":true}', 'a\nb']);
		}
	});

	it('of unknown kinds and broken ones are nothing', () => {
		expect(readEvent('{"type":"ready","ready":true}')).toEqual({ type: 'ready', ready: true });
		for (const bad of ['', '{', 'null', '[]', '{"type":"constructor"}', '{"type":"new"}']) {
			expect(readEvent(bad), bad).toBeNull();
		}
	});
});

describe('counters', () => {
	it('are summed over their labels', () => {
		const body = '# TYPE a counter\na_total{x="1"} 2\na_total{x="2 }"} 3.5\nb_total 7\nab_total 1\n';
		expect(readCounters(body, ['a_total', 'b_total', 'c_total'])).toEqual({ a_total: 5.5, b_total: 7, c_total: 0 });
	});
});
