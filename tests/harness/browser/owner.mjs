/** What the tests of the owner's pages share. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';

export const press = (scope, name) => scope.getByRole('button', { name, exact: true }).click();

export const follow = (scope, name) => scope.getByRole('link', { name, exact: true }).click();

/** Fills fields by their labels. */
export async function fill(scope, values) {
	for (const [label, value] of Object.entries(values)) await scope.getByLabel(label, { exact: true }).fill(value);
}

/** Submits the open dialog, and waits until it has closed. */
export async function confirm(page, name) {
	await press(page.getByRole('dialog'), name);
	await page.getByRole('dialog').waitFor({ state: 'detached' });
}

/** Starts a server that answers OK and records its requests, until the test of `context` ends. */
export async function startReceiver(context) {
	const requests = [];
	const server = createServer(async (request, response) => {
		requests.push(`${request.url} ${await text(request)}`);
		response.end('OK');
	});
	await once(server.listen(0, '127.0.0.1'), 'listening');
	context.after(() => server.close().closeAllConnections());
	return { requests, url: `http://127.0.0.1:${server.address().port}` };
}
