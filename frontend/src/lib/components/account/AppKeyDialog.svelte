<!-- Makes a user's key for a WebDAV or S3 app, and shows its secret once. -->
<script lang="ts">
	import { api, type CreatedKey } from '$lib/api';
	import { grant } from '$lib/format/grants';
	import { encodeName } from '$lib/format/names';
	import { folderName } from '$lib/format/permissions';
	import { session } from '$lib/state/session.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Details from '../Details.svelte';
	import Dialog from '../Dialog.svelte';
	import GuideLink from '../GuideLink.svelte';
	import ReachNotice from '../ReachNotice.svelte';
	import Secret from '../Secret.svelte';

	const { onclose }: { onclose: () => void } = $props();
	const id = $props.id();

	const SCOPES = [
		['all', 'Use all my folders'],
		['write', 'Read and write one folder'],
		['drop', 'Only add files to one folder']
	] as const;

	let name = $state('');
	let scope = $state<(typeof SCOPES)[number][0]>('all');
	let typedFolder = $state(`${session.startFolder}Camera`);
	let made = $state.raw<CreatedKey | null>(null);
	const folder = $derived(scope === 'all' ? '' : folderName(typedFolder));
	const submission = new Submission();

	const onsubmit = submission.handler(async () => {
		made = await api.access.create({ name: name.trim(), kind: 'key', grants: scope === 'all' ? [] : grant(scope, folder) }, session.localOrigin !== null);
	});
</script>

<Dialog title="Connect an app" {onclose}>
	{#if made}
		<p>Enter these in the app now. The password is shown only once.</p>
		<Secret label="WebDAV address" text="{session.deviceOrigin}/dav/{encodeName(folder)}" />
		<Secret label="User name" text={made.id} />
		<Secret label="Password" text={made.secret ?? ''} />
		<ReachNotice url={session.deviceOrigin} />
		<Details label="For an S3 app">
			<p>Enter the user name as access key, and the password as secret key. The endpoint is {session.programOrigin}, and the region us-east-1.</p>
		</Details>
	{:else}
		<form id="{id}-form" class="grid" {onsubmit}>
			<p class="muted">Each app gets a password of its own. Yours does not work there.</p>
			<label class="field"><span>Name of the app</span><input data-first class="input" required maxlength="100" autocomplete="off" bind:value={name} /></label>
			<fieldset>
				<legend>It may</legend>
				{#each SCOPES as [value, label] (value)}
					<label class="choice"><input type="radio" name="{id}-scope" {value} bind:group={scope} />{label}</label>
				{/each}
			</fieldset>
			{#if scope !== 'all'}
				<label class="field"><span>Folder</span><input class="input" required autocomplete="off" spellcheck="false" bind:value={typedFolder} /></label>
			{/if}
			{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
		</form>
	{/if}
	{#snippet help()}<GuideLink page="PHONES" section="upload-photos-automatically" text="Help" />{/snippet}
	{#snippet actions()}
		{#if made}
			<button class="button primary" onclick={onclose}>Done</button>
		{:else}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button primary" form="{id}-form" disabled={submission.busy}>Create key</button>
		{/if}
	{/snippet}
</Dialog>
