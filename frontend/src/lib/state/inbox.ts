/** The files that another app has shared with the installed one. static/_app/inbox/worker.js stores them, and any site can post there. */
import type { Picked } from './dropped';
import { session } from './session.svelte';

const CACHE = 'kepler.inbox';
const SCOPE = '/_app/inbox/';
const FORM = `${SCOPE}share`;
const KEEP_MS = 3_600_000;
const SWEEP_MS = 60_000;
export const MAX_SHARED_FILES = 1_000;

/** Browsers offer neither over plain HTTP. */
const isSupported = (): boolean => 'caches' in globalThis && 'serviceWorker' in navigator;

/** The stored form. One that has expired is deleted instead. */
async function currentForm(): Promise<Response | null> {
	const form = isSupported() ? await caches.match(FORM, { cacheName: CACHE }) : undefined;
	if (!form) return null;
	// The clock may have been set back.
	if (Math.abs(Date.now() - Number(form.headers.get('Kepler-Received'))) < KEEP_MS) return form;
	await clear();
	return null;
}

async function clear(): Promise<void> {
	if (isSupported()) await caches.delete(CACHE);
}

/** The files, without any folder that their names may have. */
async function read(): Promise<Picked[]> {
	const form = await currentForm();
	if (!form) return [];
	const fields = await form.formData().catch(() => {
		throw new Error('the shared files could not be read: share them again');
	});
	const files = fields.getAll('files').filter((value): value is File => value instanceof File && value.name !== '');
	return files.map((file) => ({ file, path: file.name.replace(/^.*[/\\]/s, '') }));
}

/** Installs the worker, and clears the inbox after an hour and at sign-out, until the returned function is called. */
function start(): () => void {
	if (!isSupported()) return () => {};
	// A private window or an untrusted certificate allows no worker, and no installed app either.
	const warn = (error: unknown) => console.warn('Sharing to this app is not available.', error);
	const sweep = () => void currentForm().catch(warn);
	navigator.serviceWorker.register(`${SCOPE}worker.js`, { scope: SCOPE }).catch(warn);
	sweep();
	const timer = setInterval(sweep, SWEEP_MS);
	const unsubscribe = session.whenOwnerLeaves(() => void clear().catch(warn));
	return () => {
		clearInterval(timer);
		unsubscribe();
	};
}

export const inbox = { start, read, clear };
