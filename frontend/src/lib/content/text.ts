/**
 * Converts between a text file's bytes and the value of a `<textarea>`, which has only `\n` line ends.
 *
 * Invariant: encoding an unchanged text gives the original bytes, including a byte order mark and mixed line ends.
 */

/** The largest file that is edited in the browser. */
export const MAX_EDIT_BYTES = 1 << 20;

const BOM = '\ufeff';
const LINE_END = /\r\n|\r|\n/g;

/** A decoded file, with what a `<textarea>` cannot hold. */
export interface TextFile {
	/** With `\n` line ends and no byte order mark. */
	text: string;
	hasBom: boolean;
	/** The original end of each line but the last. */
	lineEnds: string[];
}

/** Decodes a file; null if it is not UTF-8 text. A NUL byte means binary data or UTF-16. */
export function decodeText(bytes: Uint8Array): TextFile | null {
	if (bytes.includes(0)) return null;
	let raw: string;
	try {
		raw = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
	} catch {
		return null;
	}
	const hasBom = raw.startsWith(BOM);
	return { text: raw.slice(hasBom ? 1 : 0).replace(LINE_END, '\n'), hasBom, lineEnds: raw.match(LINE_END) ?? [] };
}

/** Encodes an edit of `original`. Lines that were there before keep their ends, and new lines get the most common one. */
export function encodeText(text: string, original: TextFile): Uint8Array<ArrayBuffer> {
	const oldLines = original.text.split('\n');
	// For each line's text, the ends that it had, last first.
	const endsByLine = new Map<string, string[]>();
	for (let index = original.lineEnds.length - 1; index >= 0; index -= 1) {
		const line = oldLines[index] ?? '';
		const ends = endsByLine.get(line) ?? [];
		ends.push(original.lineEnds[index] ?? '\n');
		endsByLine.set(line, ends);
	}
	const usual = mostCommon(original.lineEnds);
	const lines = text.split('\n');
	let previous = '';
	const ended = lines.map((line, index) => {
		if (index === lines.length - 1) return line;
		const end = endsByLine.get(line)?.pop() ?? usual;
		// An empty line that ends in LF would merge with a CR before it into one line end.
		previous = previous === '\r' && line === '' && end === '\n' ? '\r' : end;
		return line + previous;
	});
	return new TextEncoder().encode((original.hasBom ? BOM : '') + ended.join(''));
}

function mostCommon(lineEnds: string[]): string {
	const count = (end: string): number => lineEnds.filter((other) => other === end).length;
	return ['\n', '\r\n', '\r'].reduce((best, end) => (count(end) > count(best) ? end : best));
}
