import { sha256 } from '@noble/hashes/sha2.js';

/** SHA-256. Browsers hide their own from pages that are not a secure context, such as plain HTTP off localhost. */
export async function digest(data: Uint8Array<ArrayBuffer>): Promise<Uint8Array<ArrayBuffer>> {
	const subtle = globalThis.crypto?.subtle;
	return subtle ? new Uint8Array(await subtle.digest('SHA-256', data)) : sha256(data);
}
