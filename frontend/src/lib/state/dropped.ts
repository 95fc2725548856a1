/** Files and folders that were dropped or picked, with their paths. */

export interface Picked {
	file: File;
	path: string;
}

export interface DroppedTree {
	files: Picked[];
	/** The paths of the folders that no file implies. */
	emptyFolders: string[];
}

/**
 * Everything below what was dropped; `onFound` is told how many files there are so far. Must be called within the
 * drop event: its items are gone after.
 */
export async function dropped(data: DataTransfer, onFound: (count: number) => void = () => {}): Promise<DroppedTree> {
	const entries = [...data.items].flatMap((item) => {
		const entry = item.kind === 'file' ? item.webkitGetAsEntry?.() : null;
		return entry ? [entry] : [];
	});
	const plain = [...data.files].map((file) => ({ file, path: file.name }));
	const emptyFolders: string[] = [];
	if (entries.length === 0) return { files: plain, emptyFolders };
	let count = 0;
	const files = await Promise.all(entries.map((entry) => walk(entry, emptyFolders, () => onFound((count += 1)))));
	return { files: files.flat(), emptyFolders };
}

/** Returns the files below `entry`, and appends its empty folders to `emptyFolders`. */
async function walk(entry: FileSystemEntry, emptyFolders: string[], onFile: () => void): Promise<Picked[]> {
	const path = entry.fullPath.replace(/^\/+/, '');
	if (entry.isFile) {
		const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject));
		onFile();
		return [{ file, path: path || file.name }];
	}
	const reader = (entry as FileSystemDirectoryEntry).createReader();
	const found: Picked[] = [];
	for (let isFirst = true; ; isFirst = false) {
		// A folder is read in parts, until there is none.
		const part = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
		if (part.length === 0 && isFirst) emptyFolders.push(path);
		if (part.length === 0) return found;
		for (const below of await Promise.all(part.map((child) => walk(child, emptyFolders, onFile)))) for (const one of below) found.push(one);
	}
}

/** What a file input holds; of a folder with the paths inside it. */
export function picked(input: HTMLInputElement): Picked[] {
	return [...(input.files ?? [])].map((file) => ({ file, path: file.webkitRelativePath || file.name }));
}
