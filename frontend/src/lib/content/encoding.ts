/** Converts between bytes and text. A byte order mark is a character like any other here. */

/** What the command prompt of Windows and Excel's "CSV (MS-DOS)" write in Western Europe. Browsers have no decoder for it. */
const DOS = 'cp850';
const DOS_UPPER_HALF = 'ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐└┴┬├─┼ãÃ╚╔╩╦╠═╬¤ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ¯´\xad±‗¾¶§÷¸°¨·¹³²■\xa0';

/** The encodings that the user can choose from, with their labels. */
export const ENCODINGS = {
	'utf-8': 'Unicode (UTF-8)',
	'windows-1252': 'Western (Windows)',
	macintosh: 'Western (Mac)',
	[DOS]: 'Western (DOS)',
	'windows-1250': 'Central European',
	'windows-1254': 'Turkish',
	'windows-1257': 'Baltic',
	'windows-1251': 'Cyrillic (Windows)',
	ibm866: 'Cyrillic (DOS)',
	'windows-1253': 'Greek',
	'windows-1255': 'Hebrew',
	'windows-1256': 'Arabic',
	'windows-874': 'Thai',
	shift_jis: 'Japanese',
	gbk: 'Chinese, simplified',
	big5: 'Chinese, traditional',
	'euc-kr': 'Korean',
	'utf-16le': 'Unicode (UTF-16 LE)',
	'utf-16be': 'Unicode (UTF-16 BE)'
};

/** UTF-16 if the bytes begin with its byte order mark, and otherwise UTF-8. `TextDecoder` does not choose by the mark itself. */
export function unicodeEncoding([first, second]: Uint8Array): string {
	if (first === 0xff && second === 0xfe) return 'utf-16le';
	return first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8';
}

/** Unless the file `isWhole`, a character that is cut off at the end is dropped. Invalid bytes become U+FFFD, or throw if `fatal`. */
export function decode(bytes: Uint8Array, encoding: string, { isWhole = true, fatal = false } = {}): string {
	if (encoding === DOS) return Array.from(bytes, (byte) => DOS_UPPER_HALF[byte - 0x80] ?? String.fromCharCode(byte)).join('');
	const decoder = new TextDecoder(encoding, { ignoreBOM: true, fatal });
	const text = decoder.decode(bytes, { stream: true });
	return isWhole ? text + decoder.decode() : text;
}

/** Whether the bytes are text in this encoding. UTF-16 without a byte order mark can be valid UTF-8, but then has NUL characters. */
export function decodes(bytes: Uint8Array, encoding: string, isWhole: boolean): boolean {
	try {
		return !decode(bytes, encoding, { isWhole, fatal: true }).includes('\0');
	} catch {
		return false;
	}
}

/** @throws an error that names the first character that the encoding lacks. */
export function encode(text: string, encoding: string): Uint8Array<ArrayBuffer> {
	if (encoding === 'utf-8') return new TextEncoder().encode(text);
	if (encoding.startsWith('utf-16')) {
		const units = new DataView(new ArrayBuffer(2 * text.length));
		for (let index = 0; index < text.length; index += 1) units.setUint16(2 * index, text.charCodeAt(index), encoding === 'utf-16le');
		return new Uint8Array(units.buffer);
	}
	const table = encodingTable(encoding);
	const bytes: number[] = [];
	for (const character of text) {
		const sequence = table.get(character);
		if (!sequence) throw new Error(`the file's encoding, ${encoding}, has no “${character}”; remove that character`);
		bytes.push(...sequence);
	}
	return new Uint8Array(bytes);
}

/** Browsers encode only UTF-8, so this inverts the decoder for all characters of one or two bytes. */
function encodingTable(encoding: string): Map<string, number[]> {
	const table = new Map<string, number[]>();
	const add = (...sequence: number[]): void => {
		const character = decode(new Uint8Array(sequence), encoding);
		if (character !== '\ufffd' && !table.has(character)) table.set(character, sequence);
	};
	for (let first = 0; first <= 0xff; first += 1) {
		const needsSecond = decode(Uint8Array.of(first), encoding, { isWhole: false }) === '';
		if (!needsSecond) add(first);
		else for (let second = 0x40; second < 0xff; second += 1) add(first, second);
	}
	return table;
}
