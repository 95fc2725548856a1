/** Reads the files that were added or edited lately. */
import { api, type RecentFile, type RecentFiles } from '$lib/api';
import { isSystemFile } from '$lib/format/system-files';

const FILES_PER_STEP = 1_000;
/** A request may find nothing that the caller can read. */
const REQUESTS_PER_STEP = 10;

/** The newest files that `includes` accepts. Each "Show more" adds one to `steps`. */
export async function readRecent(steps: number, includes: (file: RecentFile) => boolean, signal: AbortSignal): Promise<{ files: RecentFile[]; hasMore: boolean }> {
	// Pages can overlap.
	const byName = new Map<string, RecentFile>();
	const ordinaryCount = (): number => [...byName.keys()].filter((name) => !isSystemFile(name)).length;
	let after: string | null = null;
	for (let request = 0; request < steps * REQUESTS_PER_STEP && ordinaryCount() < steps * FILES_PER_STEP; request += 1) {
		const page: RecentFiles = await api.browse.recentFiles(after, FILES_PER_STEP, signal);
		for (const recent of page.files.filter(includes)) byName.set(recent.file.name, recent);
		after = page.next ?? null;
		if (after === null) break;
	}
	return { files: [...byName.values()].sort((a, b) => Date.parse(b.saved_at) - Date.parse(a.saved_at)), hasMore: after !== null };
}
