/** Checks a live node's answers against docs/openapi.json. The browser tests run this with KEPLER_URL. */
import { describe, expect, it } from 'vitest';
import { readEvent } from './events';
import { mismatches } from './schemas';

const node = process.env.KEPLER_URL;
/** The CID of one letter a. */
const A = 'bafkreigks6arfsq3xxfpvqrrwonchxcnu6do76auprhhfomao6c273sixm';

describe.skipIf(!node)('a live node answers as the OpenAPI document says', () => {
	const calls: [string, string, string, RequestInit?][] = [
		['PUT a file', '/v1/files/shapes/a.txt', 'Receipt', { method: 'PUT', body: 'a', headers: { 'Content-Type': 'text/plain' } }],
		['copy', '/v1/copy', 'Receipt', { method: 'POST', body: JSON.stringify({ from: 'shapes/a.txt', to: 'shapes/b.txt' }), headers: { 'Kepler-Client': 't' } }],
		['copy of a CID', '/v1/copy', 'Receipt', { method: 'POST', body: JSON.stringify({ cid: A, content_type: 'text/plain', to: 'shapes/c.txt' }), headers: { 'Kepler-Client': 't' } }],
		['a link', '/v1/links', 'Link', { method: 'POST', body: JSON.stringify({ name: 'shapes/a.txt', download: true }), headers: { 'Kepler-Client': 't' } }],
		['who asks', '/v1/me', 'Me'],
		['a key', '/v1/keys', 'CreatedKey', { method: 'POST', body: JSON.stringify({ name: 'a', grants: [{ right: 'read', on: 'shapes/' }], expires_in_secs: 60 }), headers: { 'Kepler-Client': 't' } }],
		['keys', '/v1/keys', 'Keys'],
		['quotas', '/v1/quotas', 'Quotas'],
		['list', '/v1/files?prefix=shapes/&delimiter=/&limit=1', 'Listing'],
		['stat', '/v1/stat/shapes/a.txt', 'Stat'],
		['PUT over it', '/v1/files/shapes/a.txt', 'Receipt', { method: 'PUT', body: 'aa', headers: { 'Content-Type': 'text/plain' } }],
		['earlier', '/v1/earlier/shapes/a.txt', 'Earlier'],
		['recent', '/v1/recent?all=1', 'Recent'],
		['locate', '/v1/locate/shapes/a.txt?if_down=node-b', 'Located'],
		['cluster', '/v1/cluster', 'Cluster'],
		['ring', '/v1/ring', 'RingDump'],
		['status', '/v1/status', 'NodeStatus'],
		['health', '/v1/health', 'Health'],
		['summary', '/v1/summary', 'SummaryReport'],
		['tasks', '/v1/tasks', 'Tasks'],
		['repair', '/v1/repair', 'Accepted', { method: 'POST', body: JSON.stringify({ action: 'start', all: true }), headers: { 'Kepler-Client': 't' } }],
		['scrub', '/v1/scrub', 'Accepted', { method: 'POST', body: JSON.stringify({ action: 'start', all: true }), headers: { 'Kepler-Client': 't' } }],
		['a problem', '/v1/files/shapes/none', 'Problem']
	];
	for (const [what, path, schema, init] of calls) {
		it(what, async () => {
			const response = await fetch(node + path, init);
			expect(mismatches(schema, await response.json())).toEqual([]);
		});
	}

	it('events', async () => {
		const abort = new AbortController();
		const response = await fetch(`${node}/v1/events`, { signal: abort.signal });
		const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
		await reader.read();
		await fetch(`${node}/v1/files/shapes/c.txt`, { method: 'PUT', body: 'c' });
		let text = '';
		while (!/data: .*shapes\/c\.txt.*\n\n/.test(text)) text += (await reader.read()).value ?? '';
		abort.abort();
		const data = /data: (.*shapes\/c\.txt.*)\n\n/.exec(text)?.[1] ?? '';
		expect(readEvent(data)).toMatchObject({ type: 'written', name: 'shapes/c.txt', deleted: false });
	});
});
