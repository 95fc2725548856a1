import { expect, it } from 'vitest';
import type { FolderAccess, FolderRole, Grant, KeyInfo, OidcStatus, UserInfo } from '$lib/api';
import { grant } from './grants';
import { endingLinks, folderLabels, sharedByOwner, signOutEffects } from './sharing';

function access(folder: string, ...members: [user: string, role: FolderRole, through: string][]): FolderAccess {
	const all = [...members, ['olga', 'owner', '/'] as const];
	return { folder, may_manage: false, may_move: false, members: all.map(([user, role, through]) => ({ user, role, through })) };
}

const FOLDERS = [
	access('anna/', ['anna', 'home', 'anna/']),
	access('anna/Trip/', ['anna', 'home', 'anna/'], ['ben', 'write', 'anna/Trip/']),
	access('anna/Old/Trip/', ['anna', 'home', 'anna/']),
	access('Family/', ['anna', 'write', 'Family/'], ['ben', 'write', 'Family/']),
	access('Club/Trip/', ['cleo', 'owner', 'Club/'], ['anna', 'read', 'Club/Trip/'])
];

it('tells shared folders of one name apart', () => {
	expect(folderLabels(['anna/Trip/', 'Club/Trip/', 'Family/'], FOLDERS)).toEqual(['Trip (anna)', 'Trip (cleo)', 'Family']);
	expect(folderLabels(['anna/Trip/', 'anna/Old/Trip/', 'Trip/'], FOLDERS)).toEqual(['Trip (anna)', 'Trip (anna/Old)', 'Trip (Files)']);
});

it('finds who keeps access to the folders of a person', () => {
	expect(sharedByOwner('anna', FOLDERS)).toEqual([{ folder: 'anna/Trip/', others: ['ben'] }]);
	expect(sharedByOwner('ben', FOLDERS)).toEqual([]);
});

it('finds the links that end with a permission', () => {
	const link = (name: string, grants: Grant[]) => ({ name, grants }) as KeyInfo;
	const links = [link('file', grant('read', 'Family/a')), link('selection', [{ right: 'share', on: 'Family/' }]), link('drop', grant('drop', 'Family/in/')), link('own', grant('read', 'anna/a'))];
	const ending = (family: Grant[]) => endingLinks(links, [...grant('share', 'Family/'), ...grant('share', 'anna/')], [...family, ...grant('share', 'anna/')]).map(({ name }) => name);
	expect(ending(grant('write', 'Family/'))).toEqual(['file', 'selection', 'drop']);
	expect(ending(grant('readShare', 'Family/'))).toEqual(['drop']);
	expect(ending(grant('admin', ''))).toEqual([]);
});

it('names the connection to a provider and the welcome links that a sign-out ends', () => {
	const provider = { issuer: 'https://auth.example.org/home', connections: [{ user: 'anna' }] } as OidcStatus;
	const user = (name: string, grants: Grant[]) => ({ name, grants }) as UserInfo;
	expect(signOutEffects(user('anna', []), provider, true)).toEqual(['Signing in with auth.example.org stops working until you connect it again.']);
	expect(signOutEffects(user('olga', grant('admin', '')), provider, false)).toEqual(['The unused welcome links that they have made stop working.']);
	expect(signOutEffects(user('ben', []), null, true)).toEqual([]);
});
