/** Gestures that Playwright has no call for. */

export async function centre(locator) {
	await locator.waitFor();
	const { x, y, width, height } = await locator.boundingBox();
	return { x: x + width / 2, y: y + height / 2 };
}

/** Drops files and folders of this machine on an element. `whileOver` runs before they are let go. */
export async function dropFiles(locator, files, whileOver = async () => {}) {
	const devtools = await locator.page().context().newCDPSession(locator.page());
	const event = { ...(await centre(locator)), data: { items: [], files, dragOperationsMask: 1 } };
	for (const type of ['dragEnter', 'dragOver']) await devtools.send('Input.dispatchDragEvent', { type, ...event });
	await whileOver();
	await devtools.send('Input.dispatchDragEvent', { type: 'drop', ...event });
	await devtools.detach();
}

/** Rests a finger on an element until a menu opens. As on iOS, the page gets no `contextmenu` event. */
export async function longPress(locator) {
	const page = locator.page();
	await page.evaluate(() => addEventListener('contextmenu', (event) => (event.preventDefault(), event.stopPropagation()), true));
	const devtools = await page.context().newCDPSession(page);
	await devtools.send('Input.dispatchTouchEvent', { type: 'touchStart', touchPoints: [await centre(locator)] });
	await page.getByRole('menu').waitFor();
	await devtools.send('Input.dispatchTouchEvent', { type: 'touchEnd', touchPoints: [] });
	await devtools.detach();
}
