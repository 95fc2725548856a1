/** Whether a name is in use. A Mac may store `é` as two characters, and names that differ only in that look the same. */
import { api } from '$lib/api';
import { base, folder, isFolder } from '$lib/format/names';

/** Whether a file or folder has exactly this name. */
export async function exists(name: string): Promise<boolean> {
	if (!isFolder(name)) return (await api.head(name)) !== null;
	const { files, prefixes = [] } = await api.list({ prefix: name, limit: 1 });
	return files.length + prefixes.length > 0;
}

/** The name with each of its segments in the Unicode form that is stored already, if any is. `known` remembers the answers. */
export function storedForm(name: string, known = new Map<string, Promise<string>>()): Promise<string> {
	if (name.normalize('NFC') === name.normalize('NFD')) return Promise.resolve(name);
	const found = known.get(name) ?? findForm(name, known);
	known.set(name, found);
	return found;
}

async function findForm(name: string, known: Map<string, Promise<string>>): Promise<string> {
	const parent = await storedForm(folder(name), known);
	const last = base(name);
	const forms = new Set([last, last.normalize('NFC'), last.normalize('NFD')]);
	if (forms.size === 1) return parent + last;
	for (const form of forms) {
		if (await exists(parent + form)) return parent + form;
	}
	return parent + last;
}
