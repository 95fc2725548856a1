/** The files that operating systems, file servers and office programs leave beside people's own. Other dotfiles are not among them. */

const PATTERNS = [
	// macOS
	/\._.+|\.DS_Store|\.localized|\.VolumeIcon\.icns|\.apdisk|\.metadata_never_index.*|\.com\.apple\.timemachine\..+/,
	/(__MACOSX|\.Spotlight-V100|\.DocumentRevisions-V100|\.fseventsd|\.TemporaryItems|\.Trashes)\//,
	// Windows
	/Thumbs\.db(:encryptable)?|ehthumbs(_vista)?\.db|desktop\.ini|.+[:\uf03a]Zone\.Identifier/,
	/(\$RECYCLE\.BIN|System Volume Information)\//,
	// Linux, Android and file servers
	/\.directory|\.nomedia|\.fuse_hidden[\da-f]+|\.nfs[\da-f]{8,}/,
	/(\.Trash-\d+|\.thumbnails|\.AppleDouble|@eaDir|\.@__thumb)\//,
	// Locks of Microsoft Office and LibreOffice
	/~\$.+\.((do[ct]|xl[st]|pp[st])[xmb]?|rtf|od[tsp])|\.~lock\..+#/
];
const SYSTEM_SEGMENT = new RegExp(`^(${PATTERNS.map(({ source }) => source).join('|')})$`, 'i');

/** Whether a name is a system file or lies in a system folder. The open folder does not count, so that its contents can be seen. */
export function isSystemFile(name: string, openFolder = ''): boolean {
	const path = name.startsWith(openFolder) ? name.slice(openFolder.length) : name;
	const segments = path.match(/[^/]+\/?/g) ?? [];
	return segments.some((segment) => SYSTEM_SEGMENT.test(segment));
}
