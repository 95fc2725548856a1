// For the browser UI and the browser tests. tests/tools/lint chooses the files.
import js from '@eslint/js';
import { defineConfig } from 'eslint/config';
import svelte from 'eslint-plugin-svelte';
import globals from 'globals';
import typescript from 'typescript-eslint';

export default defineConfig(
	js.configs.recommended,
	typescript.configs.recommended,
	svelte.configs.recommended,
	// Browser tests run in Node.js and pass functions to the page.
	{ languageOptions: { globals: { ...globals.browser, ...globals.node } } },
	{
		files: ['**/*.svelte', '**/*.svelte.ts'],
		languageOptions: { parserOptions: { parser: typescript.parser } }
	},
	{
		// The UI is always served from the root of a node, so links need no base path.
		rules: { 'svelte/no-navigation-without-resolve': 'off' }
	}
);
