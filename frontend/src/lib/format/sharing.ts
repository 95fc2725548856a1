/** What a person has shared or connected, and what ends with a change of their account. */
import type { FolderAccess, Grant, KeyInfo, OidcStatus, UserInfo } from '$lib/api';
import { may } from './grants';
import { folder, shortName, visible } from './names';

/** The owners of a folder, without the admins. */
const ownersOf = (access: FolderAccess | undefined): string[] => [
	...new Set(access?.members.filter(({ role, through }) => (role === 'home' || role === 'owner') && through !== '/').map(({ user }) => user))
];

/** The short name of each folder. Those that share one also get their owners, or else the folder that they are in. */
export function folderLabels(names: string[], folders: FolderAccess[]): string[] {
	const owners = (name: string) => ownersOf(folders.find((access) => access.folder === name)).join(', ');
	return names.map((name) => {
		const namesakes = names.filter((other) => other !== name && shortName(other) === shortName(name));
		if (namesakes.length === 0) return shortName(name);
		const hasOwnOwners = owners(name) !== '' && namesakes.every((other) => owners(other) !== owners(name));
		return `${shortName(name)} (${hasOwnOwners ? owners(name) : visible(folder(name).slice(0, -1)) || 'Files'})`;
	});
}

/** The folders that a user owns, each with the others who were given access to it. */
export function sharedByOwner(user: string, folders: FolderAccess[]): { folder: string; others: string[] }[] {
	const owned = folders.filter((access) => ownersOf(access).includes(user));
	const shared = owned.map(({ folder, members }) => ({ folder, others: members.filter((member) => member.user !== user && member.through === folder).map((member) => member.user) }));
	return shared.filter(({ others }) => others.length > 0);
}

/** The links that work with the permissions `before`, and would have none left with those `after`. */
export function endingLinks(links: KeyInfo[], before: Grant[], after: Grant[]): KeyInfo[] {
	// The grant of a link to a selection is `share` on its folder, and stands for reading there.
	const works = ({ grants }: KeyInfo, own: Grant[]) =>
		grants.some(({ right, on }) => may(own, 'share', on) && may(own, right === 'share' || right === 'get' ? 'read' : right, on));
	return links.filter((link) => works(link, before) && !works(link, after));
}

/** What a sign-out of all devices ends besides those, as sentences. */
export function signOutEffects({ name, grants }: UserInfo, provider: OidcStatus | null, isSelf: boolean): string[] {
	const effects = [];
	if (provider?.issuer && provider.connections.some(({ user }) => user === name)) {
		effects.push(`Signing in with ${new URL(provider.issuer).hostname} stops working until ${isSelf ? 'you connect' : 'they connect'} it again.`);
	}
	if (may(grants, 'admin', '')) effects.push(`The unused welcome links that ${isSelf ? 'you' : 'they'} have made stop working.`);
	return effects;
}
