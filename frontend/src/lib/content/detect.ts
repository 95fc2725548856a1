/** Finds the encoding of a text file. */
import { guessCodePage } from './code-pages';
import { decode } from './encoding';

export interface EncodingHints {
	contentType?: string | null | undefined;
	/** The user's choice. It replaces only a guess. */
	chosen?: string | undefined;
	/** False for the start of a longer file. */
	isWhole?: boolean;
}

const HEAD_BYTES = 1_024;
/** As XML, HTML and scripts name their encodings. */
const DECLARATIONS = [/^<\?xml[^>]*encoding=["']([\w-]+)/, /^\s*<[^]*?<meta[^>]*charset=["']?([\w-]+)/i, /^(?:#!.*\r?\n)?#.*coding[:=]\s*([\w-]+)/];

export function detectEncoding(bytes: Uint8Array, { contentType, chosen, isWhole = true }: EncodingHints = {}): { encoding: string; isGuess: boolean } {
	const head = bytes.subarray(0, HEAD_BYTES);
	const marked = markedEncoding(head);
	if (marked) return { encoding: marked, isGuess: false };
	const declared = declaredCodePage(head, contentType ?? '');
	if (bytes.every((byte) => byte < 0x80)) return { encoding: declared ?? 'utf-8', isGuess: false };
	// Other text is hardly ever valid UTF-8, whereas declarations are often wrong.
	if (isUtf8(bytes, isWhole)) return { encoding: 'utf-8', isGuess: false };
	const encoding = chosen ?? declared ?? (isMostlyUtf8(bytes) ? 'utf-8' : guessCodePage(bytes, globalThis.navigator?.languages ?? []));
	return { encoding, isGuess: true };
}

/** By the byte order mark. Without one, UTF-16 shows by the zero half of each space, digit and Latin letter. */
function markedEncoding(head: Uint8Array): string | undefined {
	const marked = ['utf-8', 'utf-16le', 'utf-16be'].find((encoding) => decode(head, encoding).startsWith('\ufeff'));
	if (marked) return marked;
	const even = head.filter((byte, index) => byte === 0 && index % 2 === 0).length;
	const odd = head.filter((byte, index) => byte === 0 && index % 2 === 1).length;
	if (even + odd < Math.max(2, head.length / 20)) return undefined;
	if (odd > 8 * even) return 'utf-16le';
	return even > 8 * odd ? 'utf-16be' : undefined;
}

function declaredCodePage(head: Uint8Array, contentType: string): string | undefined {
	const text = decode(head, 'utf-8');
	const match = DECLARATIONS.map((pattern) => pattern.exec(text)).find(Boolean) ?? /charset="?([\w-]+)/i.exec(contentType);
	const label = match?.[1]?.replace(/^latin-/i, 'latin');
	if (!label || /ascii/i.test(label)) return undefined;
	try {
		const { encoding } = new TextDecoder(label);
		return encoding.startsWith('utf-') ? undefined : encoding;
	} catch {
		return undefined;
	}
}

function isUtf8(bytes: Uint8Array, isWhole: boolean): boolean {
	try {
		new TextDecoder('utf-8', { fatal: true }).decode(bytes, { stream: !isWhole });
		return true;
	} catch {
		return false;
	}
}

/** Such as a log to which an older program has added a line. */
function isMostlyUtf8(bytes: Uint8Array): boolean {
	const beyondAscii = decode(bytes, 'utf-8').replace(/\p{ASCII}+/gu, '');
	const valid = beyondAscii.replaceAll('\ufffd', '');
	return valid.length >= 0.75 * beyondAscii.length;
}
