import { sveltekit } from '@sveltejs/kit/vite';
import { defineConfig } from 'vitest/config';
import { chunks } from './scripts/chunks.js';
import { guide } from './scripts/guide.ts';
import { OLDEST_SAFARI } from './scripts/safari.js';

// The node that the development server talks to. The Host header is left as it is, so that the node
// sees the page and the request as one origin.
const target = process.env.KEPLER_URL ?? 'http://127.0.0.1:3001';
const proxy = Object.fromEntries(
	['/v1', '/ipfs', '/metrics', '/healthz', '/readyz'].map((path) => [path, { target, changeOrigin: false }])
);

export default defineConfig({
	plugins: [sveltekit(), chunks, guide],
	server: { port: 5173, strictPort: true, proxy },
	preview: { port: 5173, strictPort: true, proxy },
	build: { target: ['es2022', `safari${OLDEST_SAFARI}`, `ios${OLDEST_SAFARI}`], assetsInlineLimit: 0 },
	// The timeout only ends a test that hangs.
	test: { testTimeout: 120_000, env: { LC_ALL: 'en_US.UTF-8' }, include: ['src/**/*.test.ts', 'scripts/*.test.js'] }
});
