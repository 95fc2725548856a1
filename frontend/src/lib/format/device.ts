/** What kind of browser this is, and its name in its user's list of devices. */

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

/** Every browser on an iPhone or iPad has Safari's engine, and its limits. */
export const isIos = (browser: Navigator): boolean => / on iP(hone|ad)$/.test(deviceName(browser));

/** Whether the page was opened from the home screen of an iPhone or iPad, without the browser around it. */
export const isIosApp = (browser: Navigator): boolean => isIos(browser) && 'standalone' in browser && browser.standalone === true;

/** Whether a frame shows a whole PDF. On iOS it shows only the first page. */
export const hasPdfViewer = (browser: Navigator): boolean => !isIos(browser) && (browser.pdfViewerEnabled ?? 'application/pdf' in browser.mimeTypes);
