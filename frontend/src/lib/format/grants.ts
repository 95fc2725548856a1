/** What a key may do: asked by the app, and said in plain words. The rules are those of `protocol/types/src/access.rs`. */
import type { Grant, KeyInfo, Right } from '$lib/api';
import { plural } from './format';
import { folder, isFolder, visible } from './names';

/** What the names begin with that a grant is on; empty for all. */
const start = ({ on }: Grant): string => (on === '/' ? '' : on);

const allows = (grant: Grant, right: Right): boolean =>
	grant.right === right || grant.right === 'admin' || (grant.right === 'write' && right === 'add');

const coversAll = (grant: Grant, prefix: string): boolean => start(grant) === '' || (isFolder(grant.on) && prefix.startsWith(grant.on));

/** Whether that may be done with a file, or with all that is in a folder. */
export const may = (grants: Grant[], right: Right, name: string): boolean =>
	grants.some((grant) => allows(grant, right) && (coversAll(grant, name) || (grant.on === name && name !== '')));

/** Whether keys for anything may be made. */
export const managesKeys = (grants: Grant[]): boolean => grants.some((grant) => grant.right === 'admin');

/** The one file or folder that grants are on, or the folder that contains several; empty for the whole store. */
export function sharedBy(grants: Grant[]): string {
	const [first, ...others] = new Set(grants.map(start));
	return first !== undefined && others.length === 0 ? first : homeFolder(grants);
}

/** The folder in which a key starts: the deepest one that contains everything that the key may use. */
export function homeFolder(grants: Grant[]): string {
	const names = grants.map(start);
	let home = names[0] ?? '';
	if (!isFolder(home)) home = folder(home);
	while (!names.every((name) => name.startsWith(home))) home = folder(home);
	return home;
}

/** Folders in a folder on the way to where something may be stored and nothing seen: no listing has them. */
export function unlisted(grants: Grant[], prefix: string): string[] {
	const hidden = grants.map(start).filter((on) => isFolder(on) && on !== prefix && on.startsWith(prefix) && !may(grants, 'read', on));
	return [...new Set(hidden.map((on) => on.slice(0, on.indexOf('/', prefix.length) + 1)))];
}

/** What may be done with one folder or file, in a few words. */
function say(on: string, rights: Set<Right>): string {
	const what = on === '/' ? 'all files' : visible(on);
	if (rights.has('admin')) return on === '/' ? 'Manage everything, including keys' : `Manage ${what} and keys for it`;
	if (rights.has('share')) {
		const others = new Set([...rights].filter((right) => right !== 'share'));
		return others.size > 0 ? `${say(on, others)}, and share links` : `Share links to ${what}`;
	}
	if (rights.has('read')) {
		if (rights.has('write')) return `Read and write ${what}`;
		return rights.has('add') ? `Read ${what} and add new ${on === '/' ? 'ones' : 'files'}` : `Read ${what}`;
	}
	if (rights.has('get') && rights.size === 1) return `Read ${what} without listing`;
	if (rights.has('write')) return `Write ${what}, without reading`;
	return on === '/' ? 'Only drop new files, anywhere' : `Only drop new files into ${what}`;
}

/** Grants, grouped by their folder or file. */
export function rightsByName(grants: Grant[]): [on: string, rights: Set<Right>][] {
	const rights = new Map<string, Set<Right>>();
	for (const { on, right } of grants) rights.set(on, (rights.get(on) ?? new Set()).add(right));
	return [...rights];
}

/** What grants allow, a sentence for each folder or file. */
export const describe = (grants: Grant[]): string[] => rightsByName(grants).map(([on, rights]) => say(on, rights));

/** What a key may do. A user's key without grants follows the user's permissions. */
export function describeKey({ grants, user, is_device, selected, metrics }: KeyInfo): string[] {
	if (metrics) return ['Only read the metrics'];
	if (selected) return [`Read ${plural(selected, 'item')} in ${visible(grants[0]?.on ?? '/')}`];
	if (!user || grants.length > 0) return describe(grants);
	return [is_device ? `Signed in as ${user}` : `Use the files of ${user}`];
}

/** Rights that people choose between, as grants on a folder or file. */
export const CHOICES = {
	read: ['read'],
	write: ['read', 'write'],
	share: ['read', 'share', 'write'],
	readShare: ['read', 'share'],
	exchange: ['read', 'add'],
	drop: ['add'],
	admin: ['admin']
} as const satisfies Record<string, Right[]>;
export type Choice = keyof typeof CHOICES;

export const grant = (choice: Choice, on: string): Grant[] => CHOICES[choice].map((right) => ({ right, on: on === '' ? '/' : on }));
