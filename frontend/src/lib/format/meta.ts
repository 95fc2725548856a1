/** A file's own date and mode, by the rules of `FileMeta` in protocol/types: from its attributes, or from S3 clients' metadata. */

type Attributes = Record<string, string>;

interface Dated {
	created_at: string;
	attributes?: Attributes | null | undefined;
}

/** The start of the year 0 and of the year 10000, in milliseconds. */
const EARLIEST = -62_167_219_200_000;
const END = 253_402_300_800_000;

/** The values of a field in the lists that mc and s3cmd store, such as `mode:33188/mtime:1500000000`. */
function listed(attributes: Attributes, field: string): string[] {
	const pairs = ['meta.mc-attrs', 'meta.s3cmd-attrs'].flatMap((key) => attributes[key]?.split('/') ?? []);
	return pairs.filter((pair) => pair.startsWith(`${field}:`)).map((pair) => pair.slice(field.length + 1));
}

/** `Date.parse` alone would also accept words such as "draft 1". */
const fromDate = (text = '') => (/^\d{4}-\d\d-\d\dT/.test(text) ? Date.parse(text) : NaN);

/** mc writes nanoseconds after a `#`, which are too fine to show. */
const fromSeconds = (text = '') => Number(/^(-?\d+(?:\.\d*)?)(?:#\d+)?$/.exec(text)?.[1]) * 1000;

/** When a file was last modified, in milliseconds. Without a valid date of its own it is the time of the write. */
export function modified(file: Dated): number {
	const attributes = file.attributes ?? {};
	const isValid = (time: number) => time >= EARLIEST && time < END;
	const own = fromDate(attributes.mtime);
	if (isValid(own)) return own;
	const s3 = attributes['meta.mtime'];
	return [fromSeconds(s3), fromDate(s3), ...listed(attributes, 'mtime').map((text) => fromSeconds(text))].find(isValid) ?? Date.parse(file.created_at);
}

/** Reads `st_mode` in the base in which it describes a regular file, or bare permission bits in octal. */
function fromS3Mode(text: string): number | undefined {
	const isFile = (mode: number) => mode >> 12 === 0o10;
	if (/^\d{5}$/.test(text) && isFile(Number(text))) return Number(text);
	if (!/^[0-7]{1,7}$/.test(text)) return undefined;
	const octal = parseInt(text, 8);
	return isFile(octal) || (octal >> 12 === 0 && (octal & 0o400) !== 0) ? octal : undefined;
}

/** The attributes that give new content the mode of the file that it replaces. */
export function modeAttributes(attributes: Attributes): Attributes {
	if (attributes.mode) return { mode: attributes.mode };
	const mode = [attributes['meta.mode'] ?? '', ...listed(attributes, 'mode')].map(fromS3Mode).find((mode) => mode !== undefined);
	return mode === undefined ? {} : { mode: (mode & 0o777).toString(8) };
}

/** The attributes that store a modification time; none if RFC 3339 cannot express it. */
export function dateAttributes(time: number): Attributes {
	const date = new Date(time);
	const year = date.getUTCFullYear();
	return year >= 0 && year <= 9999 ? { mtime: date.toISOString() } : {};
}

/** The 8,192 bytes of a file's attributes, less a pinned date and the node's own additions. */
const MAX_BYTES_TO_PIN = 7800;

/** The attributes for a copy of a file's content that keeps its date, as `file_meta::pinned` writes them. */
export function withPinnedDate(file: Dated): Attributes {
	const attributes = file.attributes ?? {};
	const isDated = 'mtime' in attributes || modified(file) !== Date.parse(file.created_at);
	const bytes = new TextEncoder().encode(Object.entries(attributes).flat().join('')).length;
	if (isDated || bytes > MAX_BYTES_TO_PIN) return attributes;
	return { ...attributes, mtime: file.created_at, 'kepler.pinned': file.created_at };
}
