/** File names: folders are only what their slashes say. */

/** A name as it stands in a path: each segment encoded, slashes kept. */
export function encodeName(name: string): string {
	return name.split('/').map(encodeURIComponent).join('/');
}

/** The last segment; of a folder prefix, its last segment with the slash. */
export function base(name: string): string {
	const at = name.replace(/\/$/, '').lastIndexOf('/');
	return name.slice(at + 1);
}

/** Everything up to and with the last slash; empty at the top. */
export function folder(name: string): string {
	return name.slice(0, name.replace(/\/$/, '').lastIndexOf('/') + 1);
}

/** The deepest folder that has all these files and folders below it. */
export function commonFolder(names: string[]): string {
	let common = folder(names[0] ?? '');
	while (!names.every((name) => folder(name).startsWith(common))) common = folder(common);
	return common;
}

/** The names without those that lie in a folder among them. */
export function outermost(names: string[]): string[] {
	const all = new Set(names);
	return names.filter((name) => !crumbs(folder(name)).some(({ prefix }) => all.has(prefix)));
}

/** The folders on the way to a prefix: `a/b/` gives `a/` and `a/b/`. */
export function crumbs(prefix: string): { label: string; prefix: string }[] {
	const segments = prefix.split('/').filter((s) => s !== '');
	return segments.map((label, i) => ({ label, prefix: `${segments.slice(0, i + 1).join('/')}/` }));
}

const ENCODER = new TextEncoder();

/** Why a name is none, or null where it is one. The rules are the API's. */
export function refuse(name: string): string | null {
	if (name === '') return 'Give it a name.';
	if (ENCODER.encode(name).length > 1024) return 'The name is longer than 1,024 bytes.';
	if (/\p{Cc}/u.test(name)) return 'The name has control characters.';
	if (/\p{Surrogate}/u.test(name)) return 'The name is not valid text.';
	const segments = name.split('/');
	if (segments.includes('')) return 'A name must not begin or end with a slash, or have two in a row.';
	if (segments.includes('.') || segments.includes('..')) return 'A name must not have “.” or “..” between slashes.';
	return null;
}

/** A joiner between these is part of an emoji, or of the spelling of a word. */
const JOINABLE = /[\p{Extended_Pictographic}\p{Emoji_Modifier}\p{M}\p{Lo}]/u.source;
const JOINER_OR_HIDDEN = new RegExp(`(${JOINABLE}\\p{Join_Control}(?=${JOINABLE}))|[\\u061c\\u200b-\\u200f\\u2028-\\u202e\\u2060-\\u206f\\ufeff]`, 'gu');

/**
 * A name with what reorders or hides text made visible, for showing alone: a right-to-left override
 * would let `exe.gpj` be read as `jpg.exe`.
 */
export function visible(name: string): string {
	return name.replace(JOINER_OR_HIDDEN, (_, joined?: string) => joined ?? '\ufffd');
}

/** What people call a file or folder: its last segment, without the slash of a folder. */
export const shortName = (name: string): string => visible(base(name).replace(/\/$/, ''));

/** Splitting other characters could separate an accent from its letter, or reorder right-to-left text. */
const NAME_END = /[ -~\p{sc=Latin}\p{sc=Cyrillic}\p{sc=Greek}\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}ー０-９가-힣]{0,9}$/u;
const ALWAYS_FITS = 11;

/** A name's start, which may be shortened, and its end, which has the extension and often a number. */
export function splitEnd(name: string): [start: string, end: string] {
	const at = name.length > ALWAYS_FITS ? name.search(NAME_END) : name.length;
	return [name.slice(0, at), name.slice(at)];
}

/** A text without case, accents and differences of Unicode form, as a search compares it. */
export const folded = (text: string): string =>
	text.normalize('NFKD').replace(/[\u0300-\u036f]/g, '').toLowerCase().replace(/[ßæđðħłøœ]/g, (letter) => PLAIN_LETTERS[letter] ?? letter);

/** How people type the letters that Unicode does not decompose. The node's search has the same list. */
const PLAIN_LETTERS: Record<string, string> = { ß: 'ss', æ: 'ae', đ: 'd', ð: 'd', ħ: 'h', ł: 'l', ø: 'o', œ: 'oe' };

/** Puts `IMG_2` before `IMG_10`, and `apple` before `Pear`. */
export const NAMES = new Intl.Collator(undefined, { numeric: true });

/** Whether it is that of a folder. */
export const isFolder = (name: string): boolean => name.endsWith('/');

export const trimSlashes = (typed: string): string => typed.trim().replace(/^\/+|\/+$/g, '');

/** A free name beside `name`: `a.txt` gives `a (1).txt`, then `a (2).txt`. */
export function beside(name: string, attempt: number): string {
	const dir = folder(name);
	const last = base(name);
	const dot = last.lastIndexOf('.');
	return dot > 0 ? `${dir}${last.slice(0, dot)} (${attempt})${last.slice(dot)}` : `${dir}${last} (${attempt})`;
}

/** The node that a version was written through: its token ends in a generation and a number. */
export const nodeOf = (version: string): string => version.split('.').slice(0, -2).join('.');

/** Where a folder is shown. */
export const folderHref = (prefix: string): string => `/files/${encodeName(prefix.replace(/\/$/, ''))}`;

/** The page of a file. */
export const fileHref = (name: string): string => `/file/${encodeName(name)}`;

/** The command that fetches a file. */
export const getCommand = (name: string): string => `kepler get ${name.startsWith('-') ? '-- ' : ''}${shellWord(name)}`;

/** What a shell takes as one word. */
export function shellWord(text: string): string {
	return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
