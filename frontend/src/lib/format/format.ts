/** Numbers, times and names in the browser's locale and time zone. Pure: the present is an argument. */

export type Units = 'binary' | 'decimal';

const BINARY = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];
const DECIMAL = ['B', 'kB', 'MB', 'GB', 'TB', 'PB', 'EB'];

/** By the number of decimals. Creating a format is too slow to do for each row. */
const UP_TO_DECIMALS = [0, 1, 2].map((digits) => new Intl.NumberFormat(undefined, { maximumFractionDigits: digits, useGrouping: false }));

/** A number with exactly this many decimals. */
export const decimal = (value: number, digits: number): string => value.toLocaleString(undefined, { minimumFractionDigits: digits, maximumFractionDigits: digits });

/** The units that bytes are counted in, from one byte on. */
export const unitsOf = (units: Units): { name: string; bytes: number }[] =>
	units === 'binary' ? BINARY.map((name, power) => ({ name, bytes: 1024 ** power })) : DECIMAL.map((name, power) => ({ name, bytes: 1000 ** power }));

/** Bytes with three significant digits: `4 MiB`, `1.25 GB`. */
export function bytes(count: number, units: Units = 'binary'): string {
	if (!Number.isFinite(count) || count < 0) return '–';
	const [base, names] = units === 'binary' ? [1024, BINARY] : [1000, DECIMAL];
	let value = count;
	let step = 0;
	// 999.5 would be printed as 1,000: the next unit begins where three digits end.
	while (step < names.length - 1 && value >= (value < base ? 999.5 : base) && (step > 0 || value >= base)) {
		value /= base;
		step += 1;
	}
	return `${significant(step === 0 ? Math.round(value) : value)} ${names[step]}`;
}

function significant(value: number): string {
	const digits = value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2;
	return UP_TO_DECIMALS[digits]!.format(value);
}

/** A node's sentence with its sizes in the chosen units. Nodes write `1000 bytes` or `1.5 KiB`. */
export function inUnits(sentence: string, units: Units = 'binary'): string {
	return sentence
		.replace(/\b(\d+\.\d) ([KMGTPE]iB)(?=$|[\s,;:)])/g, (_, number: string, unit: string) => bytes(Number(number) * 1024 ** BINARY.indexOf(unit), units))
		.replace(/\b(\d+) bytes\b/g, (_, number: string) => bytes(Number(number), units));
}

/** Bytes a second. */
export function rate(bytesPerSecond: number, units: Units = 'binary'): string {
	return `${bytes(bytesPerSecond, units)}/s`;
}

/** A whole number with its thousands apart. */
export function count(value: number): string {
	return Math.round(value).toLocaleString();
}

/** `1 file`, `2 files`. */
export function plural(value: number, one: string, many = `${one}s`): string {
	return `${count(value)} ${value === 1 ? one : many}`;
}

/** A share of one: `34.1 %`. */
export function percent(share: number): string {
	if (!Number.isFinite(share)) return '–';
	const value = share * 100;
	if (value > 0 && value < 0.1) return `< ${decimal(0.1, 1)} %`;
	return `${decimal(value, value >= 99.95 || value === 0 ? 0 : 1)} %`;
}

const UNITS: [number, string][] = [
	[86_400, 'd'],
	[3_600, 'h'],
	[60, 'min'],
	[1, 's']
];

/** Seconds in at most two units: `3 min 20 s`. */
export function duration(seconds: number): string {
	if (!Number.isFinite(seconds) || seconds < 0) return '–';
	let left = Math.round(seconds);
	if (left === 0) return '0 s';
	const parts: string[] = [];
	for (const [size, name] of UNITS) {
		const whole = Math.floor(left / size);
		if (whole > 0) {
			parts.push(`${whole} ${name}`);
			left -= whole * size;
		} else if (parts.length) break;
		if (parts.length === 2) break;
	}
	return parts.join(' ');
}

/** How long ago, roughly: `just now`, `5 min ago`. */
export function ago(time: string | number, now: number): string {
	const then = typeof time === 'number' ? time : Date.parse(time);
	if (!Number.isFinite(then)) return '–';
	const seconds = Math.max(0, (now - then) / 1000);
	if (seconds < 5) return 'just now';
	const [size, name] = UNITS.find(([size]) => seconds >= size) ?? [1, 's'];
	if (name === 'd' && seconds >= 45 * 86_400) return day(then);
	return `${Math.floor(seconds / size)} ${name} ago`;
}

function timeFormat(options: Intl.DateTimeFormatOptions): (time: string | number) => string {
	let format: Intl.DateTimeFormat | undefined;
	return (time) => {
		const date = new Date(time);
		format ??= new Intl.DateTimeFormat(undefined, options);
		return Number.isNaN(date.getTime()) ? '–' : format.format(date);
	};
}

/** `Mar 1, 2026`, or `01.03.2026`. */
export const day = timeFormat({ dateStyle: 'medium' });

/** A day and a time, to the minute. */
export const minute = timeFormat({ dateStyle: 'medium', timeStyle: 'short' });

/** A day and a time, to the second. */
export const dateTime = timeFormat({ dateStyle: 'medium', timeStyle: 'medium' });

/** A time of day. */
export const clock = timeFormat({ timeStyle: 'medium' });

/** `2026-03-01T14:30:00` in every locale, for form fields and file names. */
export function localIso(time: string | number): string {
	const date = new Date(time);
	return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** The middle of a long id left out: `bafybei…fbzdi`. */
export function shortId(id: string, head = 9, tail = 5): string {
	return id.length <= head + tail + 1 ? id : `${id.slice(0, head)}…${id.slice(-tail)}`;
}

/** Seconds that `left` bytes take at `bytesPerSecond`, in words. */
export function timeLeft(left: number, bytesPerSecond: number): string {
	if (left <= 0) return 'finishing';
	if (!(bytesPerSecond > 0)) return 'waiting';
	return `${duration(Math.max(1, left / bytesPerSecond))} left`;
}
