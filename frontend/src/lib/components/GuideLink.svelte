<!--
	A link into the guide. It opens a new tab, so that a dialog or an upload stays as it is.
	Write `page` and `section` as literals, so that a test can check them: <GuideLink page="PEOPLE" section="add-a-person" text="Help" />
-->
<script lang="ts">
	import { guideHref, problemHref, type GuidePlace } from '$lib/format/guide';

	const props: (GuidePlace | { problem: string }) & { text?: string } = $props();

	const href = $derived('problem' in props ? problemHref(props.problem) : guideHref(props.page, props.section));
</script>

<a {href} target="_blank" rel="noopener">{props.text ?? 'Learn more'}</a>

<style>
	a {
		text-decoration: underline;
	}
</style>
