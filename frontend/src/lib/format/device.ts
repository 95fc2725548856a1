/** The name under which a browser appears in its user's list of devices. */

// The first match counts, because user agents also name the products that they imitate.
const BROWSERS = { Edge: /Edg/, Opera: /OPR\//, 'Samsung Internet': /SamsungBrowser/, Firefox: /Firefox|FxiOS/, Chrome: /Chrome|CriOS/, Safari: /AppleWebKit/ };
const SYSTEMS = { iPhone: /iPhone/, iPad: /iPad/, Android: /Android/, Chromebook: /CrOS/, Windows: /Windows/, Mac: /Macintosh/, Linux: /Linux/ };

/** Such as `Safari on iPhone`. */
export function deviceName({ userAgent, maxTouchPoints }: Pick<Navigator, 'userAgent' | 'maxTouchPoints'>): string {
	const find = (patterns: Record<string, RegExp>) => Object.entries(patterns).find(([, pattern]) => pattern.test(userAgent))?.[0];
	const [browser = 'Browser', system] = [find(BROWSERS), find(SYSTEMS)];
	if (!system) return browser;
	// An iPad sends a Mac's user agent.
	return `${browser} on ${system === 'Mac' && maxTouchPoints > 1 ? 'iPad' : system}`;
}
