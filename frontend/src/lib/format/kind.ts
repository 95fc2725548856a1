/** What a file is, as far as showing it goes. */

export type Kind = 'image' | 'audio' | 'video' | 'pdf' | 'text' | 'archive' | 'other';

const BY_EXTENSION: Record<string, string> = {
	txt: 'text/plain', log: 'text/plain', md: 'text/markdown', markdown: 'text/markdown', csv: 'text/csv', json: 'application/json',
	js: 'text/javascript', ts: 'text/plain', css: 'text/css', html: 'text/html', htm: 'text/html', xml: 'application/xml',
	yaml: 'application/yaml', yml: 'application/yaml', toml: 'application/toml', rs: 'text/plain', py: 'text/x-python',
	sh: 'text/x-shellscript', c: 'text/plain', h: 'text/plain', go: 'text/plain', svelte: 'text/plain', sql: 'text/plain',
	png: 'image/png', jpg: 'image/jpeg', jpeg: 'image/jpeg', gif: 'image/gif', webp: 'image/webp', avif: 'image/avif',
	heic: 'image/heic', heif: 'image/heif', tif: 'image/tiff', tiff: 'image/tiff', svg: 'image/svg+xml', bmp: 'image/bmp', ico: 'image/x-icon',
	mp3: 'audio/mpeg', wav: 'audio/wav', ogg: 'audio/ogg', flac: 'audio/flac', m4a: 'audio/mp4', aac: 'audio/aac', opus: 'audio/ogg',
	mp4: 'video/mp4', m4v: 'video/mp4', webm: 'video/webm', mov: 'video/quicktime', mkv: 'video/x-matroska', ogv: 'video/ogg',
	pdf: 'application/pdf', zip: 'application/zip', gz: 'application/gzip', tar: 'application/x-tar', xz: 'application/x-xz',
	zst: 'application/zstd', '7z': 'application/x-7z-compressed', wasm: 'application/wasm'
};

/** Text that systems store under other types: with Excel installed, Windows calls a CSV file `application/vnd.ms-excel`. */
const TEXT_NAME = /\.(txt|csv|tsv|ini|cfg|conf|srt|vtt|vcf|ics|bat|cmd|ps1|reg)$/i;

const TYPE = /^[\w!#$%&'*+.^`|~-]+\/[\w!#$%&'*+.^`|~-]+$/;

/** The type to store a file under: what the browser says, else what the name says. */
export function typeOf(name: string, given = ''): string {
	const essence = given.split(';')[0]?.trim().toLowerCase() ?? '';
	if (TYPE.test(essence)) return essence;
	return byName(name) ?? 'application/octet-stream';
}

function byName(name: string): string | null {
	const dot = name.lastIndexOf('.');
	return dot < 0 ? null : (BY_EXTENSION[name.slice(dot + 1).toLowerCase()] ?? null);
}

/** The type of a stored file. Its name decides if it was stored without a specific type. */
export function typeOfStored(name: string, contentType?: string | null): string {
	const stored = contentType?.split(';')[0]?.trim().toLowerCase() ?? '';
	return stored === '' || stored === 'application/octet-stream' ? (byName(name) ?? stored) : stored;
}

/** How a file can be shown. */
export function kindOf(name: string, contentType?: string | null): Kind {
	const type = typeOfStored(name, contentType);
	if (type.startsWith('image/')) return 'image';
	if (type.startsWith('audio/')) return 'audio';
	if (type.startsWith('video/')) return 'video';
	if (type === 'application/pdf') return 'pdf';
	if (/zip|tar|compressed|zstd|x-xz/.test(type)) return 'archive';
	if (type.startsWith('text/') || /\b(json|xml|javascript|yaml|toml|x-sh|sql)\b/.test(type)) return 'text';
	return TEXT_NAME.test(name) ? 'text' : 'other';
}

/** Whether there is something to see of a file; small ones of unknown kind may be text. */
export const hasPreview = (name: string, size: number, contentType?: string | null): boolean =>
	size <= 4096 || !['other', 'archive'].includes(kindOf(name, contentType));

/** Whether a file is shown as formatted Markdown. */
export const isMarkdown = (name: string, contentType?: string | null): boolean =>
	byName(name) === 'text/markdown' || typeOfStored(name, contentType) === 'text/markdown';

/** Whether a file is a HEIC or HEIF photo, which most browsers cannot decode. */
export const isHeif = (name: string, contentType?: string | null): boolean => /^image\/hei[cf]\b/.test(typeOfStored(name, contentType));

/** Whether a file is a picture or a video. */
export const isVisual = (kind: Kind): boolean => kind === 'image' || kind === 'video';

/** Whether a click opens a file in the viewer instead of on its own page. */
export const isMedia = (kind: Kind): boolean => isVisual(kind) || kind === 'audio';
