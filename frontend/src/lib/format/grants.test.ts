import { describe as about, expect, it } from 'vitest';
import type { Grant, KeyInfo, Right } from '$lib/api';
import { describe, describeKey, grant, homeFolder, managesKeys, may, sharedBy, unlisted } from './grants';

const on = (right: Right, on: string): Grant => ({ right, on });

about('a grant', () => {
	it('holds for a folder or a file and nothing beside it', () => {
		const folder = [on('read', 'photos/')];
		for (const [name, expected] of [['photos/a', true], ['photos/a/b', true], ['photos/', true], ['photos', false], ['photos2/a', false], ['', false]] as const) {
			expect(may(folder, 'read', name), name).toBe(expected);
			expect(may(folder, 'write', name) || may(folder, 'add', name), name).toBe(false);
		}
		expect(may([on('write', 'a')], 'write', 'a') && !may([on('write', 'a')], 'write', 'a/b')).toBe(true);
	});

	it('to write is one to add and not one to read, and whoever manages may do all', () => {
		expect(['read', 'write', 'add', 'admin'].map((right) => may([on('write', '/')], right as Right, 'a'))).toEqual([false, true, true, false]);
		expect(['read', 'write', 'add', 'admin'].map((right) => may([on('admin', '/')], right as Right, ''))).toEqual([true, true, true, true]);
		expect(may([on('add', 'a/')], 'write', 'a/b')).toBe(false);
		expect([managesKeys([on('write', '/')]), managesKeys([on('admin', 'a')])]).toEqual([false, true]);
	});
});

about('what a key may do', () => {
	it('is said in a sentence for each folder', () => {
		expect(describe([...grant('write', 'photos/'), ...grant('drop', 'inbox/'), ...grant('read', 'a.txt')])).toEqual([
			'Read and write photos/',
			'Only drop new files into inbox/',
			'Read a.txt'
		]);
		expect(describe(grant('share', 'a/'))).toEqual(['Read and write a/, and share links']);
		expect(describe(grant('admin', ''))).toEqual(['Manage everything, including keys']);
		expect(describe(grant('exchange', ''))).toEqual(['Read all files and add new ones']);
		expect(describe([on('write', 'a/')])).toEqual(['Write a/, without reading']);
	});

	it('has no letters in it that hide others', () => {
		expect(describe(grant('read', 'gnp.\u202eexe'))).toEqual(['Read gnp.\ufffdexe']);
	});

	it('leads to folders that no listing has', () => {
		const grants = [on('add', 'a/b/in/'), on('write', 'a/out/'), on('read', 'c/'), on('add', 'c/in/'), on('write', 'd')];
		expect([unlisted(grants, ''), unlisted(grants, 'a/'), unlisted(grants, 'a/b/in/')]).toEqual([['a/'], ['a/b/', 'a/out/'], []]);
	});

	it('has a home folder that contains all of it', () => {
		const home = (...names: string[]) => homeFolder(names.map((name) => on('read', name)));
		expect([home('a/b/'), home('a/b/c/', 'a/b/'), home('a/b/', 'a/bc/'), home('a/f.txt')]).toEqual(['a/b/', 'a/b/', 'a/', 'a/']);
		expect([home('a/', 'b/'), home('a/', '/'), home()]).toEqual(['', '', '']);
	});

	it('begins at what alone it is on', () => {
		expect(sharedBy(grant('exchange', 'a/'))).toBe('a/');
		expect(sharedBy(grant('read', ''))).toBe('');
		expect(sharedBy([on('read', 'a/'), on('read', 'b/')])).toBe('');
		expect(sharedBy([on('read', 'a/b/1.jpg'), on('read', 'a/b/c/')])).toBe('a/b/');
		expect(sharedBy([])).toBe('');
	});
});

it('says that a key for metrics reads only those', () => {
	expect(describeKey({ grants: [], metrics: true } as unknown as KeyInfo)).toEqual(['Only read the metrics']);
});
