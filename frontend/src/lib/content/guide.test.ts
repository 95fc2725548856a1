import { readFileSync, readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { guideHref, splitAtGuide } from '$lib/format/guide';
import { placeOfRemedy, REMEDIES } from '$lib/format/remedy-places';
import { brokenLinks, buildGuide } from '../../../scripts/guide';
import { excerpt, search, sectionsOf } from './guide';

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

test('a missing page or section is found', () => {
	const broken = [guideHref('NONE'), guideHref('THEFT', 'none')];
	expect(brokenLinks(guide, [guideHref('THEFT'), ...broken])).toEqual(broken);
});

test('the pages have no comments or other HTML left as text', () => {
	expect(sections.filter(({ text }) => /<!--|<picture|<img|<details/.test(text)).map(({ href }) => href)).toEqual([]);
});

test('a search needs every word, and prefers headings', () => {
	expect(search(sections, 'DEAD disk replace')[0]?.href).toBe('/settings/guide/disks#replace-a-dead-disk');
	expect(search(sections, 'disk xylophone')).toEqual([]);
	expect(search(sections, 'e')).toHaveLength(30);
	expect(excerpt('a b c d e f g h Käse', 'kase')).toBe('… c d e f g h Käse');
});
