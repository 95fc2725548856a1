import { error, redirect } from '@sveltejs/kit';
import { GUIDE_FILES, type Guide } from '$lib/content/guide';
import { GENERAL_ADVICE, guideHref } from '$lib/format/guide';
import type { PageLoad } from './$types';

let loaded: Guide | undefined;

/** The guide is loaded before the page is shown, so that the router can scroll to a section. Alerts link to `?problem=KIND`. */
export const load: PageLoad = async ({ fetch, url }) => {
	if (!loaded) {
		const response = await fetch(`${GUIDE_FILES}guide.json`).catch(() => null);
		if (!response?.ok) error(503, 'The guide could not be loaded. Reload the page to try again.');
		loaded = (await response.json()) as Guide;
	}
	const problem = url.searchParams.get('problem');
	if (problem !== null) {
		const href = new Map(loaded.problems).get(problem);
		redirect(307, href ?? guideHref(GENERAL_ADVICE.page, GENERAL_ADVICE.section));
	}
	return { guide: loaded };
};
