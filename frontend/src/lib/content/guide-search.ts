/** The search of the guide. Only the guide's page imports it, so its libraries are no part of the first load. */
import MiniSearch from 'minisearch';
import { stemmer } from 'stemmer';
import { folded } from '../format/names.ts';
import type { GuideSection } from './guide.ts';

export interface GuideMatch extends GuideSection {
	/** The part of its text around the first word that was found. */
	excerpt: string;
}

const MAX_RESULTS = 30;
const EXCERPT_WORDS = 28;
const WORDS_BEFORE_MATCH = 6;
/** Shorter words are not taken for typing mistakes. */
const MIN_FUZZY_LETTERS = 6;
const REFERENCE_WEIGHT = 0.4;

const STOP_WORDS = new Set('a an and are can do does for how i in is it me my of on or the to what when where why with'.split(' '));

/** What people search for, and the guide's own words for it. */
const SYNONYMS: [RegExp, string][] = [
	[/\b(2fa|mfa|totp|two[- ]factor)( authentication)?\b/g, 'second factor'],
	[/\b(iphone|ipad|android|smartphone|mobile)s?\b/g, 'phone'],
	[/\blost (my |a )?(phone|laptop)\b/g, 'lost device'],
	[/\b(computer|pc)s?\b/g, 'machine'],
	[/\bupdat(e|ing)( to( a| the)? (new|newer|latest) version)?$/g, 'upgrade'],
	[/\b(out of|no more) (space|room)\b/g, 'free space'],
	[/\bforgot\b/g, 'forgotten']
];

const wordsOf = (text: string): string[] => text.split(/[^\p{L}\p{M}\p{N}]+/u);

function termOf(word: string): string | null {
	const plain = folded(word);
	return plain === '' || STOP_WORDS.has(plain) ? null : stemmer(plain);
}

export class GuideSearch {
	readonly #index = new MiniSearch({ fields: ['heading', 'title', 'text'], tokenize: wordsOf, processTerm: termOf });

	constructor(private readonly sections: GuideSection[]) {
		this.#index.addAll(sections.map(({ heading, page, text }, id) => ({ id, heading, title: page.title, text })));
	}

	/** The best sections that have every word, or else some of them. A word counts most in a heading, and the guide goes before the reference. */
	find(typed: string): GuideMatch[] {
		const query = SYNONYMS.reduce((text, [pattern, words]) => text.replace(pattern, words), folded(typed));
		const search = (combineWith: 'AND' | 'OR') =>
			this.#index.search(query, {
				combineWith,
				boost: { heading: 4, title: 2 },
				boostDocument: (id: number) => (this.sections[id]?.page.isReference ? REFERENCE_WEIGHT : 1),
				// The last word may be unfinished.
				prefix: (_, index, terms) => index === terms.length - 1,
				fuzzy: (term) => term.length >= MIN_FUZZY_LETTERS && 1
			});
		const complete = search('AND');
		return (complete.length > 0 ? complete : search('OR')).slice(0, MAX_RESULTS).map(({ id, terms }) => {
			const section = this.sections[id] as GuideSection;
			return { ...section, excerpt: excerpt(section.text, terms) };
		});
	}
}

function excerpt(text: string, terms: string[]): string {
	const words = text.trim().split(' ');
	const match = words.findIndex((word) => wordsOf(word).some((part) => terms.includes(termOf(part) ?? '')));
	const start = Math.max(0, match - WORDS_BEFORE_MATCH);
	const end = start + EXCERPT_WORDS;
	return (start > 0 ? '… ' : '') + words.slice(start, end).join(' ') + (end < words.length ? ' …' : '');
}
