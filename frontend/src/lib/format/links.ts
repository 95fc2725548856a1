/** Addresses that are sent to friends: the key is behind the #, which no browser sends to any server. */
import type { LinkTarget } from '$lib/api';
import { encodeName, folder, shortName, visible } from './names';

/** When keys and links end, in seconds from now; 0 for those that do not. */
export const ENDS: [seconds: number, label: string][] = [
	[86_400, 'A day'],
	[7 * 86_400, 'A week'],
	[30 * 86_400, 'A month'],
	[0, 'Never']
];

/** The end of a link that is extended by `seconds`. They count from its present end, or from `now` if it has none ahead. */
export const extendedEnd = (expires: string | null | undefined, seconds: number, now: number): number => Math.max(now, expires ? Date.parse(expires) : 0) + seconds * 1000;

export const linkAddress = (origin: string, id: string, secret: string): string => `${origin}/share#${id}.${secret}`;

/** What happened to a file or folder that a link was for. */
export function describeFate({ name, fate, moved_to, name_in_use }: LinkTarget): string {
	const subject = shortName(name);
	if (moved_to === name) return `${subject} was moved, and is back now.`;
	if (moved_to) return folder(moved_to) === folder(name) ? `${subject} was renamed to ${shortName(moved_to)}.` : `${subject} was moved to ${visible(moved_to)}.`;
	const warning = name_in_use ? ' Check what has that name now before you share it.' : '';
	return `${subject} was ${fate === 'unknown' ? 'moved or deleted' : fate}.${warning}`;
}

/** The names that a new link for these targets would share. */
export const presentNames = (targets: LinkTarget[]): string[] => [...new Set(targets.flatMap(({ name, moved_to, name_in_use }) => moved_to ?? (name_in_use ? name : [])))];

/** The one-time link that signs a device in. */
export const signInAddress = (origin: string, code: string): string => `${origin}/files/#signin=${code}`;

/** The code in the fragment of a sign-in link; null for any other fragment. */
export const readSignInCode = (hash: string): string | null => /^#signin=(\w+\.\w+)/.exec(hash)?.[1] ?? null;

/** The fragment with which a tab signs itself in at the local name. `stay`: the key is kept after the last tab is closed. */
export const moveFragment = (code: string, stay: boolean): string => `#signin=${code}&move=${stay ? 'stay' : 'tab'}`;

/** Reads a {@link moveFragment}; null for any other fragment. */
export function readMove(hash: string): { code: string; stay: boolean } | null {
	const [, code, mode] = /^#signin=(\w+\.\w+)&move=(stay|tab)$/.exec(hash) ?? [];
	return code ? { code, stay: mode === 'stay' } : null;
}

/** Whether the key with this id works only from the home network. */
export const isHomeOnly = (id: string): boolean => id.startsWith('KPATHOME');

/** The one-time link with which a user chooses a password. */
export const welcomeAddress = (origin: string, code: string, user: string): string => `${origin}/#welcome=${code}&user=${encodeURIComponent(user)}`;

/** The fragment of a welcome link; null for any other fragment. */
export function readWelcome(hash: string): { code: string; user: string } | null {
	const fields = new URLSearchParams(hash.slice(1));
	const [code, user] = [fields.get('welcome'), fields.get('user')];
	return code && user ? { code, user } : null;
}

export interface Fragment {
	/** As requests carry it. */
	key: string;
	/** Where one is within what is shared; empty at its top. */
	path: string;
}

/** What is behind the # of an address; null where it is no key. Whatever a letter put after it is left out. */
export function readFragment(hash: string): Fragment | null {
	const [, key, path = ''] = /^#([A-Z0-9]{20}\.\w+)(?:\/(.*))?/s.exec(hash) ?? [];
	if (!key) return null;
	try {
		return { key, path: decodeURIComponent(path) };
	} catch {
		return { key, path: '' };
	}
}

export const fragment = ({ key, path }: Fragment): string => `#${key}${path === '' ? '' : `/${encodeName(path)}`}`;

/** Whether only this machine reaches an address of this host. */
export const isLoopback = (host: string): boolean => /^(127\.|localhost$|\[?::1\]?$)/.test(host);

/** Whether a URL has a cluster's local name, which moves between the machines of a home. */
export const hasLocalName = (url: string): boolean => /^kepler-[\da-f]{4}\.local\.?$/.test(new URL(url).hostname);

/** The private, link-local and carrier-grade NAT ranges. */
const PRIVATE_IPV4 = /^(10\.\d+|192\.168|169\.254|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.\d+\.\d+$/;
const PRIVATE_IPV6 = /^\[(f[cd][\da-f]|fe[89ab])[\da-f]:/;
const LOCAL_NAME = /^[^.:]+$|\.(local|localdomain|lan|home|home\.arpa|internal|fritz\.box)$/;

/** From where a URL can be opened, as far as its host tells. */
export function reachOf(url: string): 'machine' | 'home' | 'internet' {
	const host = new URL(url).hostname.replace(/\.$/, '');
	if (isLoopback(host)) return 'machine';
	return [PRIVATE_IPV4, PRIVATE_IPV6, LOCAL_NAME].some((pattern) => pattern.test(host)) ? 'home' : 'internet';
}
