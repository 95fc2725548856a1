/**
 * Converts between a text file's bytes and the value of a `<textarea>`, which has only `\n` line ends.
 *
 * Invariant: encoding an unchanged text gives the original bytes, including a byte order mark and mixed line ends.
 */
import { decode, decodes, encode, unicodeEncoding } from './encoding';

/** The largest file that is edited in the browser. */
export const MAX_EDIT_BYTES = 1 << 20;

const BOM = '\ufeff';
const LINE_END = /\r\n|\r|\n/g;

export interface ReadOptions {
	/** The user's choice. It applies only to a file that does not decode as Unicode. */
	chosen?: string | undefined;
	/** False for the start of a longer file. */
	isWhole?: boolean;
	/** Only so many bytes become text. The encoding is still judged by all. */
	limit?: number;
}

/** A decoded file, with what a `<textarea>` cannot hold. */
export interface TextFile {
	/** With `\n` line ends and no byte order mark. */
	text: string;
	encoding: string;
	/** Whether the file does not decode as Unicode, so that only the user can name its encoding. */
	needsChoice: boolean;
	/** Whether it decodes in `encoding`. If not, `text` is only good for display. */
	isValid: boolean;
	hasBom: boolean;
	/** The original end of each line but the last. */
	lineEnds: string[];
}

/** Decodes any bytes, for display. */
export function readText(bytes: Uint8Array, { chosen, isWhole = true, limit = Infinity }: ReadOptions = {}): TextFile {
	const unicode = unicodeEncoding(bytes);
	const needsChoice = !decodes(bytes, unicode, isWhole);
	const encoding = needsChoice ? (chosen ?? unicode) : unicode;
	const isValid = !needsChoice || decodes(bytes, encoding, isWhole);
	const raw = decode(bytes.subarray(0, limit), encoding, { isWhole: isWhole && bytes.length <= limit });
	const hasBom = raw.startsWith(BOM);
	return { text: raw.slice(hasBom ? 1 : 0).replace(LINE_END, '\n'), encoding, needsChoice, isValid, hasBom, lineEnds: raw.match(LINE_END) ?? [] };
}

/** Whether there are control characters other than white space, a terminal's escapes and the end mark of DOS. */
// eslint-disable-next-line no-control-regex -- they are what it looks for
export const looksBinary = ({ text }: TextFile): boolean => /[\0-\x08\x0e-\x19\x1c-\x1f]/.test(text);

/** Decodes a file for editing; null if it does not decode or is binary, or if a save would change bytes that the user has not touched. */
export function decodeText(bytes: Uint8Array, chosen?: string): TextFile | null {
	const file = readText(bytes, { chosen });
	if (!file.isValid || (file.needsChoice && looksBinary(file))) return null;
	try {
		return areEqual(encodeText(file.text, file), bytes) ? file : null;
	} catch {
		return null;
	}
}

export const areEqual = (a: Uint8Array, b: Uint8Array): boolean => a.length === b.length && a.every((byte, index) => byte === b[index]);

/** Encodes an edit of `original`. Lines that were there before keep their ends, and new lines get the most common one. @throws as {@link encode} does. */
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
	return encode((original.hasBom ? BOM : '') + ended.join(''), original.encoding);
}

function mostCommon(lineEnds: string[]): string {
	const count = (end: string): number => lineEnds.filter((other) => other === end).length;
	return ['\n', '\r\n', '\r'].reduce((best, end) => (count(end) > count(best) ? end : best));
}
