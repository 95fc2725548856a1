/** When a photo was taken, from the EXIF data of a JPEG or HEIF file. Only a few small ranges of the file are read. */

/** Reads a part of a file. */
export type ReadRange = (start: number, length: number) => Promise<Uint8Array>;

const BLOCK_BYTES = 64 << 10;
const MAX_READS = 8;
/** The most JPEG segments or top-level HEIF boxes that are examined. */
const MAX_PARTS = 64;

const JPEG = { start: 0xffd8, exif: 0xffe1, scan: 0xffda, padding: 0xffff };
const TAG = { exifDirectory: 0x8769, taken: 0x9003, digitized: 0x9004 };
const EXIF_HEADER = 'Exif\0\0';
const DATE_BYTES = 'YYYY:MM:DD HH:MM:SS'.length;

/** The file ends early, or needs more reads than a photo does. */
class MalformedPhoto extends Error {}

/** Reads consecutive fields. */
class FieldReader {
	#at = 0;

	constructor(
		private readonly source: Uint8Array,
		private readonly isLittleEndian = false
	) {}

	get left(): number {
		return this.source.length - this.#at;
	}

	readBytes(length: number): Uint8Array {
		if (length < 0 || length > this.left) throw new MalformedPhoto();
		this.#at += length;
		return this.source.subarray(this.#at - length, this.#at);
	}

	skip(length: number): this {
		this.readBytes(length);
		return this;
	}

	number(length: number): number {
		const digits = [...this.readBytes(length)];
		if (this.isLittleEndian) digits.reverse();
		return digits.reduce((sum, digit) => sum * 256 + digit, 0);
	}

	text(length: number): string {
		return String.fromCharCode(...this.readBytes(length));
	}
}

/** Serves small reads from the last block, and limits the blocks. A result is cut to one block. */
function buffered(read: ReadRange, size: number): ReadRange {
	let block: Uint8Array = new Uint8Array();
	let blockStart = 0;
	let reads = 0;
	return async (start, length) => {
		if (start >= size) throw new MalformedPhoto();
		if (start < blockStart || Math.min(start + length, size) > blockStart + block.length) {
			reads += 1;
			if (reads > MAX_READS) throw new MalformedPhoto();
			block = await read(start, Math.min(BLOCK_BYTES, size - start));
			blockStart = start;
		}
		return block.subarray(start - blockStart, start - blockStart + length);
	};
}

async function exifOfJpeg(read: ReadRange): Promise<Uint8Array | null> {
	let at = 2;
	for (let part = 0; part < MAX_PARTS; part += 1) {
		const segment = new FieldReader(await read(at, 10));
		const marker = segment.number(2);
		const length = segment.number(2);
		if (marker === JPEG.scan) break;
		if (marker === JPEG.exif && segment.text(EXIF_HEADER.length) === EXIF_HEADER) return read(at + 10, length - 8);
		at += marker === JPEG.padding ? 1 : 2 + length;
	}
	return null;
}

/** The contents of the boxes of one type, among those that fill `parent`. */
function* boxes(parent: FieldReader, type: string): Generator<FieldReader> {
	while (parent.left > 0) {
		const length = parent.number(4);
		const isWanted = parent.text(4) === type;
		const content = parent.readBytes(length - 8);
		if (isWanted) yield new FieldReader(content);
	}
}

/** Reads the version of a box, and skips its flags. */
const versionOf = (box: FieldReader): number => box.number(4) >>> 24;

/** The boxes in the file's `meta` box. */
async function metaOfHeif(read: ReadRange): Promise<Uint8Array> {
	let at = 0;
	for (let part = 0; part < MAX_PARTS; part += 1) {
		const box = new FieldReader(await read(at, 16));
		const length = box.number(4);
		if (box.text(4) === 'meta') return read(at + 12, length - 12);
		at += length === 1 ? box.number(8) : length;
	}
	throw new MalformedPhoto();
}

/** The id of the EXIF item in an `iinf` box. */
function exifItem(iinf: FieldReader): number | null {
	iinf.skip(versionOf(iinf) === 0 ? 2 : 4);
	for (const entry of boxes(iinf, 'infe')) {
		const id = entry.number(versionOf(entry) < 3 ? 2 : 4);
		if (entry.skip(2).text(4) === 'Exif') return id;
	}
	return null;
}

/** The first extent of an item in an `iloc` box, unless the item is stored inside another box. */
function locate(iloc: FieldReader, item: number): { start: number; length: number } | null {
	const version = versionOf(iloc);
	const widths = iloc.number(2);
	const offsetBytes = widths >> 12;
	const lengthBytes = (widths >> 8) & 15;
	const baseBytes = (widths >> 4) & 15;
	const indexBytes = version === 0 ? 0 : widths & 15;
	const idBytes = version < 2 ? 2 : 4;
	for (let items = iloc.number(idBytes); items > 0; items -= 1) {
		const id = iloc.number(idBytes);
		const hasFileOffsets = version === 0 || iloc.number(2) === 0;
		const base = iloc.skip(2).number(baseBytes);
		const extents = iloc.number(2);
		if (id === item && hasFileOffsets) {
			const start = base + iloc.skip(indexBytes).number(offsetBytes);
			return { start, length: iloc.number(lengthBytes) };
		}
		iloc.skip(extents * (indexBytes + offsetBytes + lengthBytes));
	}
	return null;
}

async function exifOfHeif(read: ReadRange): Promise<Uint8Array | null> {
	const meta = await metaOfHeif(read);
	const [iinf] = boxes(new FieldReader(meta), 'iinf');
	const [iloc] = boxes(new FieldReader(meta), 'iloc');
	if (!iinf || !iloc) return null;
	const item = exifItem(iinf);
	const extent = item === null ? null : locate(iloc, item);
	if (!extent) return null;
	const exif = new FieldReader(await read(extent.start, extent.length));
	const headerBytes = exif.number(4);
	exif.skip(headerBytes);
	return exif.readBytes(exif.left);
}

/** The offset that a TIFF directory has for a tag. */
function offsetOf(directory: FieldReader, tag: number): number | null {
	for (let entries = directory.number(2); entries > 0; entries -= 1) {
		if (directory.number(2) === tag) return directory.skip(6).number(4);
		directory.skip(10);
	}
	return null;
}

/** A camera whose clock was never set writes zeros or blanks, which are no date. */
function parseDate(text: string): Date | null {
	const match = /^([12]\d{3})\D(\d\d)\D(\d\d)\D(\d\d:\d\d:\d\d)$/.exec(text);
	if (!match) return null;
	const [, year, month, day, time] = match;
	const date = new Date(`${year}-${month}-${day}T${time}`);
	return date.getDate() === Number(day) ? date : null;
}

function dateInExif(tiff: Uint8Array): Date | null {
	const isLittleEndian = new FieldReader(tiff).text(2) === 'II';
	const from = (offset: number) => new FieldReader(tiff, isLittleEndian).skip(offset);
	const directory = offsetOf(from(from(4).number(4)), TAG.exifDirectory);
	if (directory === null) return null;
	const offset = offsetOf(from(directory), TAG.taken) ?? offsetOf(from(directory), TAG.digitized);
	return offset === null ? null : parseDate(from(offset).text(DATE_BYTES));
}

async function exifOf(read: ReadRange): Promise<Uint8Array | null> {
	const start = new FieldReader(await read(0, 8));
	if (start.number(2) === JPEG.start) return exifOfJpeg(read);
	return start.skip(2).text(4) === 'ftyp' ? exifOfHeif(read) : null;
}

/** A date whose local time is what the camera's clock showed, or `null` if the file has none. It fails only if `read` does. */
export async function takenAt(read: ReadRange, size: number): Promise<Date | null> {
	try {
		const exif = await exifOf(buffered(read, size));
		return exif && dateInExif(exif);
	} catch (error) {
		if (error instanceof MalformedPhoto) return null;
		throw error;
	}
}
