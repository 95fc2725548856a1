/** Whole small files, for the editor. */
import { filePath, headOf, type Head } from './client';
import { ApiError, request } from './http';

export interface SmallFile {
	head: Head;
	/** Null if the file is larger than the limit. */
	bytes: Uint8Array | null;
}

/** Reads a file together with the version that its bytes belong to; null if it does not exist. */
export async function readSmall(name: string, limit: number): Promise<SmallFile | null> {
	let response: Response;
	try {
		response = await request(filePath(name));
	} catch (error) {
		if (error instanceof ApiError && error.status === 404) return null;
		throw error;
	}
	const head = headOf(response.headers);
	if (head.size > limit) {
		await response.body?.cancel();
		return { head, bytes: null };
	}
	// A proxy that compresses the response removes its length.
	const bytes = new Uint8Array(await response.arrayBuffer());
	return { head: { ...head, size: bytes.length }, bytes: bytes.length > limit ? null : bytes };
}
