import { readFileSync, readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { guideHref, splitAtGuide } from '$lib/format/guide';
import { placeOfRemedy, REMEDIES } from '$lib/format/remedy-places';
import { brokenLinks, buildGuide } from '../../../scripts/guide';
import { sectionsOf } from './guide';
import { GuideSearch } from './guide-search';

const ROOT = new URL('../../../../', import.meta.url);
const { guide } = buildGuide();
const sections = guide.pages.flatMap(sectionsOf);

/** The product's sources below these folders, with each string on one line. */
function sources(folders: string[], pattern: RegExp): string {
	const paths = folders.flatMap((folder) => readdirSync(new URL(folder, ROOT), { recursive: true }).map((name) => `${folder}/${name}`));
	const texts = paths.filter((path) => pattern.test(path) && !/test/.test(path)).map((path) => readFileSync(new URL(path, ROOT), 'utf8'));
	return texts.join('\n').replace(/\\\n\s*/g, '').replaceAll('\\"', '"');
}

const rust = sources(['cli', 'node', 'protocol'], /\.rs$/);
const ui = sources(['frontend/src'], /\.(svelte|ts)$/);

test('every link of a screen leads to a section', () => {
	const tags = [...ui.matchAll(/<GuideLink [^>]*>/g)].map(([tag]) => [/ page="([^"]+)"/.exec(tag)?.[1], / section="([^"]+)"/.exec(tag)?.[1]]);
	const calls = [...ui.matchAll(/guideHref\('([^']+)'(?:, '([^']+)')?/g)].map(([, page, section]) => [page, section]);
	const objects = [...ui.matchAll(/\bpage: '([A-Z][A-Z\d-]+)'(?:, section: '([^']+)')?/g)].map(([, page, section]) => [page, section]);
	const hrefs = [...tags, ...calls, ...objects].flatMap(([page, section]) => (page ? guideHref(page, section) : []));
	expect(hrefs).not.toEqual([]);
	expect(brokenLinks(guide, hrefs)).toEqual([]);
});

test('every remedy leads to a section, and is one that a node reports', () => {
	expect(brokenLinks(guide, REMEDIES.map(([page, section]) => guideHref(page, section)))).toEqual([]);
	expect(REMEDIES.flatMap(([, , actions]) => actions.split(' ')).filter((action) => !rust.includes(`"${action}"`))).toEqual([]);
	expect(placeOfRemedy('of-a-later-release').page).toBe('TROUBLESHOOTING');
});

test('a machine that is away leads to its replacement', () => {
	expect(new Map(guide.problems).get('member-away')).toBe(guideHref('DISKS', 'replace-a-dead-machine'));
	expect(placeOfRemedy('start-machine')).toEqual({ page: 'DISKS', section: 'replace-a-dead-machine' });
});

test('every message and alert that names the guide leads to a section', () => {
	const mentions = splitAtGuide(rust).flatMap((part) => (typeof part === 'string' ? [] : guideHref(part.page, part.section)));
	const paths = rust.match(/\/settings\/guide\/[\w#-]+/g) ?? [];
	expect(mentions).toContain('/settings/guide/recovery#a-lost-or-damaged-database');
	expect(mentions).toContain('/settings/guide/recovery#machines-were-restored');
	expect(brokenLinks(guide, [...mentions, ...paths])).toEqual([]);
});

test('no sentence of a screen names a flag of kepler or a file of the repository', () => {
	const markup = sources(['frontend/src'], /\.svelte$/).replace(/<(script|style)[^]*?<\/\1>|<!--[^]*?-->/g, '');
	expect(markup.match(/kepler[a-z ]* --[a-z]+|\w\.md\b|\b(docs|examples)\/|the source of/g)).toBeNull();
});

test('a missing page or section is found', () => {
	const broken = [guideHref('NONE'), guideHref('THEFT', 'none')];
	expect(brokenLinks(guide, [guideHref('THEFT'), ...broken])).toEqual(broken);
});

test('the pages have no comments or other HTML left as text', () => {
	expect(sections.filter(({ text }) => /<!--|<picture|<img|<details/.test(text)).map(({ href }) => href)).toEqual([]);
});

const search = new GuideSearch(sections);

test.each([
	['DEAD disk replace', 'disks#replace-a-dead-disk'],
	['how do I add a machine?', 'install#add-a-machine'],
	['2FA', 'people#add-a-second-factor'],
	['two-factor', 'people#add-a-second-factor'],
	['iPhone', 'phones'],
	['I forgot my password', 'people#change-or-remove-a-person'],
	['add a computer', 'install#add-a-machine'],
	['lost my iPhone', 'people#if-a-device-is-lost'],
	['update to new version', 'upgrading'],
	['out of space', 'disks#free-space'],
	['restoring a bakup', 'restore'],
	['replace a dead machine quickly', 'disks#replace-a-dead-machine']
])('a search for "%s" finds %s among its first three', (query, place) => {
	expect(search.find(query).slice(0, 3).map(({ href }) => href)).toContain(`/settings/guide/${place}`);
});

test('a search has a limit, and shows the text around a match', () => {
	expect(search.find('xylophone')).toEqual([]);
	expect(search.find('e')).toHaveLength(30);
	const cheese = new GuideSearch([{ ...sections[0]!, text: 'a b c d e f g h Käse' }]);
	expect(cheese.find('kase')[0]?.excerpt).toBe('… c d e f g h Käse');
});
