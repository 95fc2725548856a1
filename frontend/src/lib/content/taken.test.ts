import { expect, it, vi } from 'vitest';
import { takenAt } from './taken';

const TAKEN = new Date(2024, 6, 31, 23, 5, 9);

const ascii = (text: string): number[] => [...new TextEncoder().encode(text)];
const zeros = (length: number): number[] => new Array<number>(length).fill(0);
const u16 = (value: number): number[] => [value >> 8, value & 255];
const u32 = (value: number): number[] => [...u16(value >>> 16), ...u16(value & 0xffff)];

function exif({ date = '2024:07:31 23:05:09', order = 'MM', tag = 0x9003 } = {}): number[] {
	const directory = (entry: number, offset: number) => [u16(1), u16(entry), zeros(6), u32(offset), u32(0)];
	const fields = [u16(42), u32(8), ...directory(0x8769, 26), ...directory(tag, 44)];
	const ordered = fields.flatMap((field) => (order === 'II' ? field.reverse() : field));
	return [...ascii(`Exif\0\0${order}`), ...ordered, ...ascii(`${date}\0`)];
}

/** A JPEG file with these APP1 segments. */
function jpeg(...segments: number[][]): number[] {
	const header = segments.flatMap((segment) => [...u16(0xffe1), ...u16(segment.length + 2), ...segment]);
	return [...u16(0xffd8), ...header, ...u16(0xffda), ...zeros(10)];
}

/** A HEIC file with EXIF data at `offset`, and this version of the box that locates it. */
function heic(version: number, offset: number): number[] {
	const box = (type: string, ...fields: number[][]) => [...u32(8 + fields.flat().length), ...ascii(type), ...fields.flat()];
	const data = [...u32(6), ...exif()];
	const id = version < 2 ? u16 : u32;
	const entry = (item: number, type: string) => box('infe', u32(2 << 24), u16(item), u16(0), ascii(type));
	const place = (item: number, base: number) => [id(item), zeros(version ? 4 : 2), u32(base), u16(1), u32(1), u32(data.length)].flat();
	const iinf = box('iinf', u32(0), u16(2), entry(1, 'hvc1'), entry(2, 'Exif'));
	const iloc = box('iloc', u32(version << 24), u16(0x4440), id(2), place(1, 0), place(2, offset - 1));
	const header = [...box('ftyp', ascii('heic')), ...box('meta', u32(0), iinf, iloc)];
	return [...header, ...zeros(offset - header.length), ...data];
}

async function examine(file: number[]): Promise<{ date: Date | null; reads: number }> {
	const read = vi.fn(async (start: number, length: number) => {
		expect(length).toBeLessThanOrEqual(Math.min(64 << 10, file.length - start));
		return Uint8Array.from(file.slice(start, start + length));
	});
	return { date: await takenAt(read, file.length), reads: read.mock.calls.length };
}

it('a JPEG file gives its date in one read', async () => {
	for (const options of [{}, { order: 'II' }, { tag: 0x9004 }]) {
		expect(await examine(jpeg(ascii('other data'), exif(options)))).toEqual({ date: TAKEN, reads: 1 });
	}
});

it('a HEIC file gives a date that follows its image in two reads', async () => {
	for (const version of [0, 1, 2]) expect(await examine(heic(version, 140_000))).toEqual({ date: TAKEN, reads: 2 });
});

it('a missing or impossible date is null', async () => {
	const impossible = ['0000:00:00 00:00:00', '    :  :     :  :  ', '2023:02:30 10:00:00'].map((date) => jpeg(exif({ date })));
	for (const file of [[], ascii('not a photo'), jpeg(), jpeg(exif({ tag: 1 })), ...impossible]) {
		expect((await examine(file)).date).toBeNull();
	}
});

it('the reads and the segments are limited', async () => {
	const behind = (segments: number, bytes: number) => jpeg(...new Array<number[]>(segments).fill(zeros(bytes)), exif());
	expect(await examine(behind(8, 65_530))).toEqual({ date: null, reads: 8 });
	expect((await examine(behind(63, 1))).date).toEqual(TAKEN);
	expect((await examine(behind(64, 1))).date).toBeNull();
});

it('a truncated or damaged file gives the right date or none', async () => {
	for (const file of [jpeg(exif()), heic(1, 150)]) {
		for (const at of file.keys()) {
			const damaged = [0, 255].map((value) => file.map((byte, index) => (index === at ? value : byte)));
			for (const variant of [file.slice(0, at), ...damaged]) expect([null, TAKEN]).toContainEqual((await examine(variant)).date);
		}
	}
});

it('a failed read is reported', async () => {
	await expect(takenAt(() => Promise.reject(new Error('offline')), 100)).rejects.toThrow('offline');
});
