/** The screens of the app: which one a URL belongs to, and which ones the signed-in caller gets. */
import type { IconName } from '$lib/components/Icon.svelte';
import { trashHref } from '$lib/format/history';
import { folderHref } from '$lib/format/names';
import type { Session } from './session.svelte';

type Caller = Pick<Session, 'me' | 'user' | 'home' | 'operates' | 'isMember' | 'managesKeys' | 'signsInDevices'>;

export interface Tab {
	label: string;
	icon: IconName;
	href: string;
	isCurrent: boolean;
	/** A phone's tab bar has no room for it. */
	wideOnly?: boolean;
}

/** By the first segment of the path. */
const SCREENS = {
	'': { label: 'Overview', icon: 'overview' },
	files: { label: 'Files', icon: 'files' },
	people: { label: 'People', icon: 'person' },
	cluster: { label: 'Cluster', icon: 'cluster' },
	activity: { label: 'Activity', icon: 'activity' },
	access: { label: 'Access', icon: 'key' },
	connect: { label: 'Connect', icon: 'laptop', wideOnly: true },
	settings: { label: 'Settings', icon: 'settings' },
	recent: { label: 'Recent', icon: 'wait' },
	links: { label: 'Links', icon: 'link' },
	trash: { label: 'Trash', icon: 'trash' },
	account: { label: 'Account', icon: 'person' },
	manage: { label: 'Manage', icon: 'settings' }
} as const;
type Screen = keyof typeof SCREENS;

export const RECENT_HREF = '/files/?recent';

/** The pages below the screens that only an admin gets. */
export const OWNER_PAGES = {
	setup: '/settings/setup',
	backups: '/settings/backups',
	restore: '/settings/backups/restore',
	https: '/settings/https',
	redundancy: '/cluster/redundancy',
	disks: '/cluster/disks',
	tasks: '/cluster/tasks'
};

const MEMBER_TABS: Screen[] = ['files', 'recent', 'links', 'trash', 'connect', 'account'];
const OPERATOR_TABS: Screen[] = [...MEMBER_TABS, 'manage'];
/** The screens behind the tab Manage. */
const MANAGE_TABS: Screen[] = ['', 'people', 'cluster', 'activity', 'access', 'settings'];
const KEY_TABS: Screen[] = ['files', '', 'access', 'connect', 'settings'];

/** The navigation at `url`. It is empty until the node has said who the caller is. */
export function tabsFor(caller: Caller, url: URL): Tab[] {
	if (!caller.me) return [];
	const screens = caller.isMember ? MEMBER_TABS : caller.operates ? OPERATOR_TABS : KEY_TABS;
	const filter = screens.find((screen) => (screen === 'trash' || screen === 'recent') && url.searchParams.has(screen));
	return toTabs(caller, screens, isManaging(caller, url) ? 'manage' : (filter ?? screenOf(url)));
}

/** The second level of the navigation. It is empty outside of Manage. */
export function manageTabsFor(caller: Caller, url: URL): Tab[] {
	return isManaging(caller, url) ? toTabs(caller, MANAGE_TABS, screenOf(url)) : [];
}

function isManaging(caller: Caller, url: URL): boolean {
	return caller.me !== null && caller.operates && MANAGE_TABS.some((screen) => screen === screenOf(url));
}

function toTabs(caller: Caller, screens: Screen[], current: string): Tab[] {
	const hrefs: Partial<Record<Screen, string>> = { files: folderHref(caller.home), recent: RECENT_HREF, trash: trashHref(''), manage: '/' };
	const hrefOf = (screen: Screen) => hrefs[screen] ?? `/${screen}`;
	return screens.filter((screen) => isOffered(caller, screen)).map((screen) => ({ ...SCREENS[screen], href: hrefOf(screen), isCurrent: screen === current }));
}

/** Whether the page at `url` is known to be one for this caller. The node enforces permissions by itself. */
export function mayOpen(caller: Caller, url: URL): boolean {
	if (Object.values(OWNER_PAGES).includes(url.pathname)) return caller.me !== null && caller.operates;
	return isOffered(caller, screenOf(url));
}

function screenOf({ pathname }: URL): string {
	const first = pathname.split('/')[1] ?? '';
	return first === 'file' ? 'files' : first === 'nodes' ? 'cluster' : first;
}

function isOffered(caller: Caller, screen: string): boolean {
	switch (screen) {
		case '':
		case 'cluster':
		case 'activity':
			return !!caller.me?.knows_cluster && !caller.isMember;
		case 'connect':
			return !!caller.me?.knows_cluster || caller.isMember;
		case 'people':
			return caller.me !== null && caller.operates;
		case 'access':
			return caller.me !== null && (caller.managesKeys || (caller.signsInDevices && !caller.isMember));
		case 'links':
		case 'account':
			return caller.user !== null || (caller.me !== null && caller.operates);
		default:
			return true;
	}
}
