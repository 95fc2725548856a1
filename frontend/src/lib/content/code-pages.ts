/** Guesses the code page of a text that is not Unicode: the one in which it looks most like a language. */
import { decode, DOS } from './encoding';

interface CodePage {
	encoding: string;
	label: string;
	/** The browser languages whose speakers are likely to have such files. */
	languages?: string;
	/** For each language, its frequent letters beyond ASCII. */
	alphabets?: string[];
	/** If a character has two bytes: the ranges of the first bytes of frequent ones. */
	leadBytes?: [first: number, last: number][];
}

const WESTERN = ['äöüßé', 'àâçéèêëîïôùûœ', 'áéíñóúüºª', 'áàâãçéêíóôõúºª', 'àèéìòù', 'åäæöøé', 'áðéíóúýþæö'];
const CYRILLIC = ['оеаинтсрвлкмдпуяыі'];

/** Of two that fit equally well, the earlier one is chosen. */
export const CODE_PAGES: CodePage[] = [
	{ encoding: 'windows-1252', label: 'Western (Windows)', alphabets: WESTERN },
	{ encoding: 'windows-1250', label: 'Central European', languages: 'pl cs sk hu sl hr bs ro', alphabets: ['ąćęłńóśźż', 'áčďéěíľňřšťúůýž', 'áéíóöőúüű', 'čćđšž', 'ăâîşţ'] },
	{ encoding: 'macintosh', label: 'Western (Mac)', alphabets: WESTERN },
	{ encoding: DOS, label: 'Western (DOS)', alphabets: WESTERN },
	{ encoding: 'windows-1254', label: 'Turkish', languages: 'tr', alphabets: ['çğıi̇öşü'] },
	{ encoding: 'windows-1257', label: 'Baltic', languages: 'lt lv et', alphabets: ['ąčęėįšųūž', 'āčēģīķļņšūž', 'äõöüšž'] },
	{ encoding: 'windows-1251', label: 'Cyrillic (Windows)', languages: 'ru uk be bg sr mk', alphabets: CYRILLIC },
	{ encoding: 'ibm866', label: 'Cyrillic (DOS)', alphabets: CYRILLIC },
	{ encoding: 'windows-1253', label: 'Greek', languages: 'el', alphabets: ['αοετινσρκπμυηλςίόάέή'] },
	{ encoding: 'windows-1255', label: 'Hebrew', languages: 'he', alphabets: ['יוהלמרתבאשנעםדקח'] },
	{ encoding: 'windows-1256', label: 'Arabic', languages: 'ar fa ur', alphabets: ['اليمونرتبةعدسفهكق'] },
	{ encoding: 'windows-874', label: 'Thai', languages: 'th', alphabets: ['านรอกเงมยลวดทสตะไ\u0e48\u0e49\u0e31\u0e35\u0e34'] },
	{ encoding: 'shift_jis', label: 'Japanese', languages: 'ja', leadBytes: [[0x81, 0x83], [0x88, 0x98]] },
	{ encoding: 'gbk', label: 'Chinese, simplified', languages: 'zh', leadBytes: [[0xa1, 0xa3], [0xb0, 0xd7]] },
	{ encoding: 'euc-kr', label: 'Korean', languages: 'ko', leadBytes: [[0xb0, 0xc8]] },
	{ encoding: 'big5', label: 'Chinese, traditional', languages: 'zh', leadBytes: [[0xa1, 0xc6]] }
];

/** Costs measure surprise, roughly in bits. These are for one byte. */
const COSTS = { frequent: 4, frequentInPair: 4.5, punctuation: 6, letter: 8, symbol: 12, invalid: 30 };
const ODDITY_COSTS: [pattern: RegExp, cost: number][] = [
	// A capital, and one inside a word.
	[/(?![A-Z])\p{Lu}/gu, 1],
	[/\p{Ll}\p{Lu}/gu, 8],
	// Two alphabets in one word.
	[/[a-zA-Z](?!\p{sc=Latin})\p{L}|(?!\p{sc=Latin})\p{L}[a-zA-Z]/gu, 5],
	// Accents in a row.
	[/[À-ž](?=[À-ž])/gu, 3],
	// A symbol inside a word.
	[/[a-zA-Z][^\p{L}\p{ASCII}’–—\s][a-z]/gu, 6],
	// A letter that is rarely a word.
	[/(^|[\s\d])(?![àèéåáÀÈÉ])[À-ž\p{sc=Cyrillic}](?!\p{L})/gu, 4],
	// Chinese has no spaces, and Korean has many.
	[/\p{sc=Han} \p{sc=Han}/gu, 4],
	[/\p{sc=Hangul}{7}/gu, 4]
];
const OWN_LANGUAGE_BONUS = 5;
const WESTERN_BONUS = 3;
const SAMPLE_BYTES = 2_000;

export function guessCodePage(bytes: Uint8Array, browserLanguages: readonly string[]): string {
	const sample = sampleOf(bytes);
	let best = { encoding: '', cost: Infinity };
	for (const page of CODE_PAGES) {
		let cost = readingCost(sample, page);
		if (browserLanguages.some((language) => page.languages?.includes(language.slice(0, 2)))) cost -= OWN_LANGUAGE_BONUS;
		if (page.encoding === 'windows-1252') cost -= WESTERN_BONUS;
		if (cost < best.cost) best = { encoding: page.encoding, cost };
	}
	return best.encoding;
}

/** The first bytes beyond ASCII, each with the two before and after it. */
function sampleOf(bytes: Uint8Array): Uint8Array {
	const sample: number[] = [];
	let end = 0;
	for (let index = 0; index < bytes.length && sample.length < SAMPLE_BYTES; index += 1) {
		if ((bytes[index] ?? 0) < 0x80) continue;
		sample.push(...bytes.subarray(Math.max(end, index - 2), index + 3));
		end = index + 3;
	}
	return new Uint8Array(sample);
}

function readingCost(sample: Uint8Array, page: CodePage): number {
	const text = decode(sample, page.encoding);
	let cost = page.alphabets ? Math.min(...page.alphabets.map((alphabet) => alphabetCost(text, alphabet))) : pairCost(sample, page);
	for (const [pattern, each] of ODDITY_COSTS) cost += each * (text.match(pattern)?.length ?? 0);
	const invalid = text.match(/[\x80-\x9f\ufffd\p{Co}]/gu) ?? [];
	return cost + COSTS.invalid * invalid.length;
}

function alphabetCost(text: string, alphabet: string): number {
	let cost = 0;
	for (const character of text) {
		if (character < '\x80' || alphabet.includes(character.toLowerCase())) cost += COSTS.frequent;
		else if ('€£§°©®«»‘’“”„–—…•¿¡²³½×µ№\xa0'.includes(character)) cost += COSTS.punctuation;
		else cost += /[\p{L}\p{M}]/u.test(character) ? COSTS.letter : COSTS.symbol;
	}
	return cost;
}

function pairCost(sample: Uint8Array, { encoding, leadBytes = [] }: CodePage): number {
	// The other two have only rare characters with a low second byte.
	const lowestSecond = encoding === 'shift_jis' || encoding === 'big5' ? 0x40 : 0xa1;
	let cost = 0;
	for (let index = 0; index < sample.length; index += 1) {
		const byte = sample[index] ?? 0;
		if (byte < 0x80) {
			cost += COSTS.frequent;
			continue;
		}
		index += 1;
		const isFrequent = leadBytes.some(([first, last]) => first <= byte && byte <= last) && (sample[index] ?? 0) >= lowestSecond;
		cost += 2 * (isFrequent ? COSTS.frequentInPair : COSTS.letter);
	}
	return cost;
}
