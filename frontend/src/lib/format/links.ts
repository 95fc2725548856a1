/** Addresses that are sent to friends: the key is behind the #, which no browser sends to any server. */
import { encodeName } from './names';

/** When keys and links end, in seconds from now; 0 for those that do not. */
export const ENDS: [seconds: number, label: string][] = [
	[86_400, 'A day'],
	[7 * 86_400, 'A week'],
	[30 * 86_400, 'A month'],
	[0, 'Never']
];

export const linkAddress = (origin: string, id: string, secret: string): string => `${origin}/share#${id}.${secret}`;

/** The one-time link that signs a device in. */
export const signInAddress = (origin: string, code: string): string => `${origin}/files/#signin=${code}`;

/** The code in the fragment of a sign-in link; null for any other fragment. */
export const readSignInCode = (hash: string): string | null => /^#signin=(\w+\.\w+)/.exec(hash)?.[1] ?? null;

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
