/**
 * Libraries that are downloaded on first use, so that they do not count towards the first page load.
 *
 * Each library's own ES module is emitted as an asset and imported by its URL.
 */
import markdownUrl from 'markdown-it/browser?url';
import qrUrl from 'uqr?url';

export const loadMarkdown = (): Promise<typeof import('markdown-it')> => import(/* @vite-ignore */ markdownUrl);

export const loadQr = (): Promise<typeof import('uqr')> => import(/* @vite-ignore */ qrUrl);
