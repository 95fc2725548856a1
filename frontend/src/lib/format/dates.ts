/** A file's own date: the `mtime` attribute that uploads, the CLI, the mount and WebDAV all store. */

interface Dated {
	created_at: string;
	attributes?: Record<string, string> | null | undefined;
}

/** When a file was last modified, in milliseconds. Without a valid `mtime` it is the time of the write. */
export function modified({ attributes, created_at }: Dated): number {
	const mtime = attributes?.mtime ?? '';
	// `Date.parse` alone would also accept words such as "draft 1".
	const own = /^\d{4}-\d\d-\d\dT/.test(mtime) ? Date.parse(mtime) : NaN;
	return Number.isFinite(own) ? own : Date.parse(created_at);
}

/** The attributes that store a modification time; none if RFC 3339 cannot express it. */
export function dateAttributes(time: number): Record<string, string> {
	const date = new Date(time);
	const year = date.getUTCFullYear();
	return year >= 0 && year <= 9999 ? { mtime: date.toISOString() } : {};
}
