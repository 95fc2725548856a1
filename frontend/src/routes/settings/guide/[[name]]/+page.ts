import { error, redirect } from '@sveltejs/kit';
import { GUIDE_FILES, type Guide } from '$lib/content/guide';
import { guideHref } from '$lib/format/guide';
import { placeOfProblem } from '$lib/format/guide-places';
import type { PageLoad } from './$types';

let loaded: Guide | undefined;

/** The guide is loaded before the page is shown, so that the router can scroll to a section. Alerts link to `?problem=KIND`. */
export const load: PageLoad = async ({ fetch, url }) => {
	const kind = url.searchParams.get('problem');
	if (kind !== null) {
		const { page, section } = placeOfProblem(kind);
		redirect(307, guideHref(page, section));
	}
	if (!loaded) {
		const response = await fetch(`${GUIDE_FILES}guide.json`).catch(() => null);
		if (!response?.ok) error(503, 'The guide could not be loaded. Reload the page to try again.');
		loaded = (await response.json()) as Guide;
	}
	return { guide: loaded };
};
