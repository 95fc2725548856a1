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

// The bytes are from Python's codecs of these names.
it.each([
	['cp1252', 'Grüße, 5 €', '4772fcdf652c20352080'],
	['cp1252', 'café', '636166e9'],
	['cp1252', 'it’s “fine” – £5', '69749273209366696e6594209620a335'],
	['mac_roman', 'Müller;Größe', '4d9f6c6c65723b47729aa765'],
	['cp850', 'Müller;Größe', '4d816c6c65723b477294e165'],
	['cp1250', 'Łódź, część', 'a3f3649f2c20637aea9ce6'],
	['cp1251', 'Список покупок', 'd1efe8f1eeea20efeeeaf3efeeea'],
	['cp1253', 'Καλημέρα κόσμε', 'cae1ebe7ecddf1e120eafcf3ece5'],
	['cp932', '買い物リスト表', '948382a295a8838a83588367955c'],
	['gbk', '我们的购物清单', 'ced2c3c7b5c4b9baceefc7e5b5a5'],
	['cp949', '쇼핑 목록', 'bceec7ce20b8f1b7cf'],
	['big5', '我們的購物清單', 'a7daadccaabac1caaaabb24db3e6'],
	['utf-16', 'grün 🌍', 'fffe67007200fc006e0020003cd80ddf'],
	['utf-16-le', 'grün', '67007200fc006e00'],
	['utf-16-be', 'grün', '0067007200fc006e']
])('%s is read and saved: %s', (_, text, hex) => {
	const file = decodeText(Buffer.from(hex, 'hex'));
	expect(file?.text).toBe(text);
	expect(file && Buffer.from(encodeText(text + text, file)).toString('hex')).toBe(hex + hex.replace(/^fffe/, ''));
});

it('a choice comes before a declaration, and valid UTF-8 before both', () => {
	const xml = '<?xml version="1.0" encoding="ISO-8859-15"?>';
	expect(readText(Buffer.from(xml)).encoding).toBe('iso-8859-15');
	expect(readText(Buffer.from(`${xml}\xa4`, 'latin1')).text).toBe(`${xml}€`);
	expect(readText(Buffer.from(`${xml}\xe4`, 'latin1'), { chosen: 'windows-1251' }).text).toBe(`${xml}д`);
	expect(readText(Buffer.from(`${xml}ä`), { chosen: 'windows-1251' }).text).toBe(`${xml}ä`);
});

it('a preview that ends inside a character is still UTF-8', () => {
	expect(readText(Buffer.from('äö').subarray(0, 3), { isWhole: false }).text).toBe('ä');
});

it('a character that the encoding lacks is refused by name', () => {
	expect(() => encodeText('grün 🌍', readText(Buffer.from('grün', 'latin1')))).toThrow('has no “🌍”');
});

it('binary data, UTF-32 and damaged Unicode are not edited', () => {
	for (const hex of ['00051607000200000000', 'ffd80102', 'fffe000061000000', 'fffe610062', 'efbbbffc', 'c3a4c3b6c3bcfc']) {
		expect(decodeText(Buffer.from(hex, 'hex')), hex).toBeNull();
	}
});
