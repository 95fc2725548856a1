import { expect, it } from 'vitest';
import { extendedEnd, fragment, linkAddress, reachOf, readFragment, readWelcome, welcomeAddress } from './links';

const [ID, SECRET] = ['KLABCDEFGHIJ234567AB', '9f'.repeat(32)];

it('a link is read as it was made, wherever one is in it', () => {
	const address = new URL(linkAddress('http://127.0.0.1:3001', ID, SECRET));
	expect([address.pathname, address.search]).toEqual(['/share', '']);
	expect(readFragment(address.hash)).toEqual({ key: `${ID}.${SECRET}`, path: '' });
	for (const path of ['ü/50% #1?.txt', 'a/b/', '']) {
		const at = { key: `${ID}.${SECRET}`, path };
		expect(readFragment(new URL(fragment(at), address).hash)).toEqual(at);
	}
});

it('what a letter puts after a link is no part of it, and half a link is none', () => {
	for (const after of ['.', ')', ',', '>']) expect(readFragment(`#${ID}.${SECRET}${after}`)).toEqual({ key: `${ID}.${SECRET}`, path: '' });
	for (const bad of ['', '#', `#${ID}`, `#${ID}.`, '#main']) expect(readFragment(bad), bad).toBeNull();
	expect(readFragment(`#${ID}.${SECRET}/%`)?.path).toBe('');
});

it('a welcome link carries any name', () => {
	for (const user of ['anna', "Zoë O'Neil", '花子@home']) expect(readWelcome(new URL(welcomeAddress('http://nas', 'a.b', user)).hash)).toEqual({ code: 'a.b', user });
	for (const other of ['', '#main', '#welcome=a.b', '#signin=a.b']) expect(readWelcome(other), other).toBeNull();
});

it.each([
	['machine', ['127.0.0.1', 'localhost', '[::1]']],
	['home', ['192.168.1.10', '10.0.0.2', '172.31.0.1', '100.64.0.1', '[fd12::1]', '[fe80::1]', 'nas', 'NAS.local.', 'nas.fritz.box']],
	['internet', ['files.example.org', '172.32.0.1', '100.128.0.1', '10.1.example.org', 'local.example.org', '[2001:db8::1]']]
])('links that reach as far as the %s are recognized', (reach, hosts) => {
	for (const host of hosts) expect(reachOf(`http://${host}:3000/share`), host).toBe(reach);
});

it('extends a link from its present end, or from now if that has passed', () => {
	const end = (expires: string | null) => new Date(extendedEnd(expires, 7 * 86_400, Date.parse('2026-03-01'))).toISOString().slice(0, 10);
	expect(['2026-04-01', '2026-02-01', null].map(end)).toEqual(['2026-04-08', '2026-03-08', '2026-03-08']);
});
