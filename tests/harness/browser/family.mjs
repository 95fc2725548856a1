/** The steps by which a family moves in. They work at phone and desktop size. */

const button = (scope, name) => scope.getByRole('button', { name, exact: true });

const MANAGE_TABS = ['Overview', 'People', 'Cluster', 'Activity', 'Access', 'Settings'];

const tab = (page, navigation, name) => page.getByRole('navigation', { name: navigation }).getByRole('link', { name, exact: true });

/** Opens a screen. The way to one of an operator's screens leads through Manage, and so takes two history entries. */
export async function openTab(page, name) {
	if (!MANAGE_TABS.includes(name)) return tab(page, 'Screens', name).click();
	await tab(page, 'Screens', 'Manage').click();
	await page.getByRole('heading', { level: 1, name: 'Overview' }).waitFor();
	if (name !== 'Overview') await tab(page, 'Manage', name).click();
}

/** Chooses an item of a folder's menu New. */
export async function chooseNew(page, name) {
	await button(page, 'New').click();
	await page.getByRole('menuitem', { name }).click();
}

/** Adds a user on an operator's page, and returns the welcome link. `fill` may set further fields of the dialog. */
export async function addPerson(page, name, fill = async () => {}) {
	await openTab(page, 'People');
	await button(page, 'Add a person').click();
	const dialog = page.getByRole('dialog');
	await dialog.getByLabel('Name', { exact: true }).fill(name);
	await fill(dialog);
	await button(dialog, 'Add').click();
	const link = await dialog.getByLabel('Welcome link').inputValue();
	await button(dialog, 'Done').click();
	return link;
}

/** Adds a user through the API, and returns the welcome link. */
export async function createUser(node, user) {
	const { code } = await (await node.fetch('/v1/users', { method: 'POST', body: JSON.stringify(user) })).json();
	return `${node.url}/#welcome=${code}&user=${user.name}`;
}

/** Opens a welcome link, chooses the password, and waits for the home folder. */
export async function acceptWelcome(page, link, password) {
	await page.goto(link);
	await page.getByLabel('New password').fill(password);
	await button(page, 'Continue').click();
	await button(page, 'Upload files').waitFor();
}

/** Uploads a JPEG into the open folder, and waits until it is listed. */
export async function uploadPhoto(page, name, buffer) {
	await page.getByTestId('file-input').setInputFiles({ name, mimeType: 'image/jpeg', buffer });
	await page.locator('[data-row]').getByRole('link', { name, exact: true }).waitFor();
	await button(page, 'Close the uploads').click();
}

/** Shares the open folder, and returns the link. `check` may look at the dialog that shows it. */
export async function shareFolder(page, check = async () => {}) {
	const menu = button(page, 'More actions for this folder');
	const share = button(page, 'Share…').or(page.getByRole('menuitem', { name: 'Share…' }));
	await menu.or(share).waitFor();
	if (await menu.isVisible()) await menu.click();
	await share.click();
	const dialog = page.getByRole('dialog');
	await button(dialog, 'Create link').click();
	const link = await dialog.getByTestId('link').inputValue();
	await check(dialog);
	await button(dialog, 'Close').last().click();
	return link;
}
