import { expect, it } from 'vitest';
import { decodeText, encodeText, readText } from './text';

/** The file that results from editing `before` in a `<textarea>`. */
function edited(before: string, change: (text: string) => string): string {
	const file = decodeText(new TextEncoder().encode(before));
	if (!file) throw new Error('not text');
	return new TextDecoder('utf-8', { ignoreBOM: true }).decode(encodeText(change(file.text), file));
}

it('an unchanged text is saved with the same bytes', () => {
	for (const text of ['', 'a', '\ufeff', '\ufeff\ufeffa\r\n', 'a\r\nb\nc\rd', '\r\r\n\n\r', 'x\nx\r\nx\n', 'grün 🌍\r\n']) {
		expect(edited(text, (same) => same)).toBe(text);
	}
});

it('an edit keeps the byte order mark and the ends of the other lines', () => {
	expect(edited('\ufeffa\r\nb\r\n', (text) => `new\n${text}c`)).toBe('\ufeffnew\r\na\r\nb\r\nc');
	expect(edited('a\r\nb\nc\r\nd\r\n', (text) => text.replace('a', 'A\nmore'))).toBe('A\r\nmore\r\nb\nc\r\nd\r\n');
	expect(edited('a', (text) => `${text}\nb`)).toBe('a\nb');
});

it('an empty line survives after a line that ends in CR', () => {
	expect(edited('a\rb\n\n', () => 'a\n\n')).toBe('a\r\r');
});

// The bytes are from Python's codecs.
it.each([
	['windows-1252', 'Grüße, 5 €', '4772fcdf652c20352080'],
	['macintosh', 'Müller;Größe', '4d9f6c6c65723b47729aa765'],
	['cp850', 'Müller;Größe', '4d816c6c65723b477294e165'],
	['windows-1251', 'Список покупок', 'd1efe8f1eeea20efeeeaf3efeeea'],
	['shift_jis', '買い物リスト表', '948382a295a8838a83588367955c'],
	['gbk', '我们的购物清单', 'ced2c3c7b5c4b9baceefc7e5b5a5'],
	['euc-kr', '쇼핑 목록', 'bceec7ce20b8f1b7cf'],
	['big5', '我們的購物清單', 'a7daadccaabac1caaaabb24db3e6'],
	['utf-16le', 'green', '67007200650065006e00'],
	['utf-16be', 'grün', '0067007200fc006e']
])('%s is edited only once it is chosen, and is saved: %s', (chosen, text, hex) => {
	const bytes = Buffer.from(hex, 'hex');
	expect(readText(bytes)).toMatchObject({ needsChoice: true, isValid: false });
	expect(decodeText(bytes)).toBeNull();
	const file = decodeText(bytes, chosen);
	expect(file?.text).toBe(text);
	expect(file && Buffer.from(encodeText(text + text, file)).toString('hex')).toBe(hex + hex);
});

it.each(['efbbbfc3bcf09f8c8d', 'fffefc003cd80ddf', 'feff00fcd83cdf0d', 'c3bcf09f8c8d'])('Unicode needs no choice, and ignores one: %s', (hex) => {
	expect(decodeText(Buffer.from(hex, 'hex'), 'windows-1251')).toMatchObject({ text: 'ü🌍', needsChoice: false });
});

it('a preview that ends inside a character needs no choice', () => {
	for (const bytes of [Buffer.from('ä🌍'), Buffer.from('\ufeffä🌍', 'utf16le')]) {
		expect(readText(bytes.subarray(0, -1), { isWhole: false })).toMatchObject({ text: 'ä', needsChoice: false });
		expect(readText(bytes, { limit: bytes.length - 1 })).toMatchObject({ text: 'ä', needsChoice: false });
		expect(readText(bytes.subarray(0, -1)).needsChoice).toBe(true);
	}
});

it('an invalid byte beyond the shown text needs a choice', () => {
	expect(readText(Buffer.from('grün', 'latin1'), { limit: 2 })).toMatchObject({ text: 'gr', needsChoice: true });
});

it('a replacement character that the file contains is text', () => {
	expect(edited('a\ufffd', (text) => `${text}b`)).toBe('a\ufffdb');
});

it('a character that the encoding lacks is refused by name', () => {
	expect(() => encodeText('grün 🌍', readText(Buffer.from('grün', 'latin1'), { chosen: 'windows-1252' }))).toThrow('has no “🌍”');
});

it('binary data, UTF-32 and damaged Unicode are not edited', () => {
	for (const hex of ['00051607000200000000', 'ffd80102', 'fffe000061000000', 'fffe610062', 'efbbbffc', 'c3a4c3b6c3bcfc']) {
		expect(decodeText(Buffer.from(hex, 'hex')), hex).toBeNull();
	}
});

it('a choice does not make binary data or invalid bytes editable', () => {
	expect(decodeText(Buffer.from('ffd80102', 'hex'), 'windows-1252')).toBeNull();
	expect(decodeText(Buffer.from('61fc', 'hex'), 'utf-8')).toBeNull();
	expect(decodeText(Buffer.from('948382', 'hex'), 'shift_jis')).toBeNull();
});
