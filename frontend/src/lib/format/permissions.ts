/** Grants as the rows of a form, one for each folder. Rows that the user leaves alone give the same grants back. */
import type { Grant, Right, UserInfo } from '$lib/api';
import { CHOICES, rightsByName, type Choice } from './grants';
import { refuse, trimSlashes, visible } from './names';

export interface PermissionRow {
	/** Sorted and joined, to be the value of a `<select>`. */
	rights: string;
	/** As typed. */
	on: string;
	/** The name in the grant that the row came from. Unlike a typed name, it may be a file's. */
	original?: string;
}

const SEPARATOR = ', ';
const joined = (rights: Iterable<Right>): string => [...rights].sort().join(SEPARATOR);

export const rightsOf = (choice: Choice): string => joined(CHOICES[choice]);

export const hasRight = ({ rights }: PermissionRow, right: Right): boolean => rights.split(SEPARATOR).includes(right);

export function setRight(row: PermissionRow, right: Right, isGiven: boolean): void {
	const others = (row.rights.split(SEPARATOR) as Right[]).filter((other) => other !== right);
	row.rights = joined(isGiven ? [...others, right] : others);
}

/** A typed folder as grants name it: with one slash, at its end. */
export const folderName = (typed: string): string => `${trimSlashes(typed)}/`;

export const toRows = (grants: Grant[]): PermissionRow[] => rightsByName(grants).map(([on, rights]) => ({ rights: joined(rights), on, original: on }));

export const toGrants = (rows: PermissionRow[]): Grant[] =>
	rows.flatMap(({ rights, on, original }) => rights.split(SEPARATOR).map((right) => ({ right: right as Right, on: on === original ? on : folderName(on) })));

/** Why one of the rows names no valid folder, or null. */
export function rowProblem(rows: PermissionRow[]): string | null {
	const folders = rows.map(({ on }) => folderName(on).slice(0, -1)).filter((name) => name !== '');
	return folders.map(refuse).find((problem) => problem !== null) ?? null;
}

/** Names the shared folders that a change of a user created, because they may be typing mistakes; null if there are none. */
export function describeNewFolders({ home, new_folders = [] }: UserInfo): string | null {
	const names = new_folders.filter((name) => name !== home).map(visible);
	if (names.length === 0) return null;
	return `${names.join(', ')} did not exist, and ${names.length === 1 ? 'is a new, empty folder' : 'are new, empty folders'}. Check the spelling.`;
}
