/** What people call a type of file, and its icon. */
import type { IconName } from '$lib/components/Icon.svelte';
import { kindOf, typeOfStored } from './kind';

export interface FileType {
	label: string;
	icon: IconName;
}

const NAMED_TYPES: [label: string, icon: IconName, extensions: string, contentType?: RegExp][] = [
	['Word document', 'document', 'doc docx docm dotx', /msword|wordprocessingml/],
	['Excel spreadsheet', 'sheet', 'xls xlsx xlsm', /ms-excel|spreadsheetml/],
	['PowerPoint presentation', 'slides', 'ppt pptx pps ppsx', /ms-powerpoint|presentationml/],
	['Document', 'document', 'odt rtf pages', /opendocument\.text/],
	['Spreadsheet', 'sheet', 'ods numbers csv tsv', /opendocument\.spreadsheet|csv/],
	['Presentation', 'slides', 'odp', /opendocument\.presentation|keynote/],
	['PDF document', 'pdf', 'pdf', /\/pdf$/],
	['E-book', 'document', 'epub mobi'],
	['Text file', 'text', 'txt log'],
	['Markdown text', 'text', 'md markdown'],
	['Calendar', 'text', 'ics'],
	['Contact', 'person', 'vcf'],
	['Email', 'text', 'eml msg'],
	['Web page', 'connect', 'html htm'],
	['Source code', 'connect', 'c cpp css go h java js py rs sh sql'],
	['JPEG image', 'image', 'jpg jpeg'],
	['Raw photo', 'image', 'arw cr2 cr3 dng nef raf'],
	['Archive', 'archive', 'bz2 rar tgz'],
	['Disk image', 'archive', 'dmg img iso'],
	['Program', 'file', 'apk deb exe msi']
];

const BY_EXTENSION = new Map(NAMED_TYPES.flatMap((type) => type[2].split(' ').map((extension) => [extension, type])));

/** The extension comes first, as in a file manager: many programs store every file with the same content type. */
export function fileType(name: string, contentType?: string | null): FileType {
	const extension = /[^/]\.([a-z\d]{1,8})$/i.exec(name)?.[1]?.toLowerCase() ?? '';
	const stored = typeOfStored(name, contentType);
	const named = BY_EXTENSION.get(extension) ?? NAMED_TYPES.find(([, , , pattern]) => pattern?.test(stored));
	if (named) return { label: named[0], icon: named[1] };
	const kind = kindOf(name, contentType);
	const icon = kind === 'other' ? 'file' : kind;
	return { label: extension ? `${extension.toUpperCase()} ${icon}` : icon.charAt(0).toUpperCase() + icon.slice(1), icon };
}
