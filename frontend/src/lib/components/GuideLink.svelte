<!--
	A link into the guide. It opens a new tab, so that a dialog or an upload stays as it is.
	Write `page` and `section` as literals, so that a test can check them: <GuideLink page="PEOPLE" section="add-a-person" text="Help" />
-->
<script lang="ts">
	import { guideHref } from '$lib/format/guide';

	const { page, section, text = 'Learn more' }: { page: string; section?: string; text?: string } = $props();
</script>

<a href={guideHref(page, section)} target="_blank" rel="noopener">{text}</a>

<style>
	a {
		text-decoration: underline;
	}
</style>
