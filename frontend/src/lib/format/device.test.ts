import { expect, it } from 'vitest';
import { deviceName } from './device';

it.each([
	['Safari on iPhone', '(iPhone; CPU iPhone OS 18_0 like Mac OS X) AppleWebKit/605.1.15 Safari/604.1', 5],
	['Safari on iPad', '(Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 Safari/605.1.15', 5],
	['Firefox on Mac', '(Macintosh; Intel Mac OS X 10.15) Gecko/20100101 Firefox/130.0', 0],
	['Chrome on Android', '(Linux; Android 10; K) AppleWebKit/537.36 Chrome/130.0 Mobile Safari/537.36', 5],
	['Edge on Windows', '(Windows NT 10.0) AppleWebKit/537.36 Chrome/130.0 Safari/537.36 Edg/130.0', 0],
	['Browser', '', 0]
])('recognizes %s', (name, userAgent, maxTouchPoints) => {
	expect(deviceName({ userAgent, maxTouchPoints })).toBe(name);
});
