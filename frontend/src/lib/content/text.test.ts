import { expect, it } from 'vitest';
import { decodeText, encodeText } from './text';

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

it('Latin-1, UTF-16 and binary data are refused', () => {
	for (const bytes of [[0x67, 0x72, 0xfc, 0x6e], [0xff, 0xfe, 0x61, 0], [0x61, 0, 0x62, 0]]) {
		expect(decodeText(new Uint8Array(bytes))).toBeNull();
	}
});
