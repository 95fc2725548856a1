/**
 * Divides the app into two chunks, each a script and a style sheet: `common`, and `owner` with the owner's pages.
 *
 * SvelteKit offers only one bundle or files for every page, and over HTTP/1.1 many small files are slow.
 */

/** The overview is not among them, because everybody signs in at its address. */
const OWNER_ROUTE = /\/src\/routes\/(access|activity|cluster|nodes|people|settings)\//;
/** The modules that SvelteKit generates to import each page and layout. */
const ROUTE_LOADER = /\/generated\/client-optimized\/nodes\//;

/**
 * @param {string} id
 * @param {import('vite').Rolldown.ChunkingContext} context
 */
function commonOrNull(id, context) {
	const module = context.getModuleInfo(id);
	const isCommonRoute = ROUTE_LOADER.test(id) && !module?.importedIds.some((imported) => OWNER_ROUTE.test(imported));
	return module?.isEntry || isCommonRoute ? 'common' : null;
}

/** A group also takes what its modules import, unless a group of higher priority has it. */
const groups = [
	{ name: commonOrNull, priority: 1 },
	{ name: 'owner', test: ROUTE_LOADER }
];

/** @type {import('vite').Plugin} */
export const chunks = {
	name: 'chunks',
	applyToEnvironment: ({ name }) => name === 'client',
	outputOptions: (options) => ({ ...options, chunkFileNames: '_app/immutable/[name].[hash].js', codeSplitting: { groups } })
};
