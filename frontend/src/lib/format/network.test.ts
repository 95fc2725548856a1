import { expect, test } from 'vitest';
import { bitRate, linkPath, memberAddress, milliseconds } from './network';

test('figures are in the units of a home connection, and a missing one is not zero', () => {
	expect([bitRate(2_500_000), bitRate(250_000_000), bitRate(0), bitRate(null)]).toEqual(['20.0 Mbit/s', '2,000 Mbit/s', '0.0 Mbit/s', '–']);
	expect([milliseconds(40.26), milliseconds(undefined)]).toEqual(['40.3 ms', '–']);
});

test('a member without a connection is idle unless it is silent', () => {
	expect(linkPath({ path: 'relayed', status: 'alive' })).toBe('relayed');
	expect(linkPath({ status: 'alive' })).toBe('idle');
	expect(linkPath({ status: 'dead' })).toBe('no answer');
});

test('an address shows the host name, and no port that is closed', () => {
	expect(memberAddress({ addr: '192.0.2.1', http_port: 3000 })).toBe('192.0.2.1:3000');
	expect(memberAddress({ addr: '192.0.2.1', host: 'nas.example', http_port: 0 })).toBe('nas.example');
});
