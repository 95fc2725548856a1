<!-- Makes one link to a file, a folder or a selection. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type KeyInfo } from '$lib/api';
	import { day, plural } from '$lib/format/format';
	import { grant, type Choice } from '$lib/format/grants';
	import { linkAddress } from '$lib/format/links';
	import { commonFolder, isFolder, shortName } from '$lib/format/names';
	import { rightsOf, toRows } from '$lib/format/permissions';
	import { copyText } from '$lib/state/clipboard';
	import { session } from '$lib/state/session.svelte';
	import { sharing } from '$lib/state/sharing.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Dialog from './Dialog.svelte';
	import EndChooser from './EndChooser.svelte';
	import GuideLink from './GuideLink.svelte';
	import Icon from './Icon.svelte';
	import SharePermissionHint from './people/SharePermissionHint.svelte';
	import ReachNotice from './ReachNotice.svelte';

	interface Props {
		names: string[];
		/** An ended link, whose settings the new one starts with. */
		former?: KeyInfo;
		onmade?: () => void;
		onclose: () => void;
	}
	const { names, former, onmade, onclose }: Props = $props();
	const id = $props.id();

	const isSelection = $derived(names.length > 1);
	/** The file or folder, or the folder that contains the selection. */
	const name = $derived(isSelection ? commonFolder(names) : (names[0] ?? ''));
	const title = $derived(isSelection ? plural(names.length, names.some(isFolder) ? 'item' : 'file') : shortName(name));
	const isAllowed = $derived(session.may('share', name));
	const isTooMany = $derived(names.length > api.shares.MOST_SELECTED);

	const CHOICES: [Choice, string][] = [
		['read', 'View and download'],
		['exchange', 'Also add new files'],
		['drop', 'Only upload new files']
	];
	/** A link cannot allow more than its maker may do. */
	const offered = $derived(CHOICES.filter(([one]) => grant(one, name).every(({ right }) => session.may(right, name))));
	const formerRights = $derived(toRows(former?.grants ?? [])[0]?.rights);
	const firstChoice = $derived((offered.find(([one]) => rightsOf(one) === formerRights) ?? offered[0])?.[0] ?? 'read');
	let choice = $derived(firstChoice);
	const ability = $derived.by(() => {
		if (choice === 'drop') return 'only upload files';
		return choice === 'exchange' ? 'open it and add files' : 'open it';
	});
	let ends = $derived(former && !former.expires ? 0 : 7 * 86_400);
	let password = $state('');
	let copied = $state(false);
	let made = $state.raw<{ id: string; secret: string; expires: string | null } | null>(null);
	const address = $derived(made ? linkAddress(session.publicOrigin, made.id, made.secret) : '');
	const submission = new Submission();

	const make = submission.handler(async () => {
		const link = {
			name: title,
			...(password === '' ? {} : { password }),
			...(ends > 0 ? { expires_in_secs: ends } : {})
		};
		const { id, secret, expires } = isSelection
			? await api.shares.create({ ...link, folder: api.history.folderName(name), names: names.map((one) => one.slice(name.length)) })
			: await api.access.create({ ...link, kind: 'link', grants: grant(choice, name) });
		made = { id, secret: secret ?? '', expires: expires ?? null };
		sharing.load();
		onmade?.();
	});

	// The permission may have been given since the page was opened.
	onMount(() => {
		if (!isAllowed) session.refresh();
	});

	const focus = (element: HTMLElement) => element.focus();
</script>

<Dialog title="Share {title}" subject={isSelection ? '' : title} {onclose}>
	{#if made}
		{@const { expires } = made}
		<label class="field">
			<span>Anyone with this link{password === '' ? '' : ' and the password'} can {ability}</span>
			<input class="input mono" readonly value={address} onfocus={(e) => e.currentTarget.select()} data-testid="link" />
		</label>
		<p class="muted">
			{expires ? `It works until ${day(Date.parse(expires))}.` : 'It does not expire.'}
			{isSelection ? 'Items that you move, rename or delete drop out.' : 'Moving, renaming or deleting ends it.'}
		</p>
		<ReachNotice url={address} />
	{:else if !isAllowed && names.every((one) => session.may('share', one))}
		<p>One link cannot cover items from these different folders. Copy them into one folder, or share each by itself.</p>
	{:else if !isAllowed}
		<p class="break">You may not make links in this folder. <SharePermissionHint /></p>
		<p class="muted">Until then, you can download it and send it yourself{session.may('share', session.startFolder) ? ', or share a copy in your own folder' : ''}.</p>
	{:else if isTooMany}
		<p>One link holds at most {api.shares.MOST_SELECTED} selected items. Copy them into a new folder, and share that.</p>
	{:else}
		<form id="{id}-form" onsubmit={make} class="grid">
			{#if former}<p>The new link has a new address, so send it again.</p>{/if}
			{#if isFolder(name) && !isSelection}
				<fieldset>
					<legend class="label">Anyone with the link may</legend>
					{#each offered as [value, label] (value)}
						<label class="choice"><input type="radio" name="{id}-may" {value} bind:group={choice} />{label}</label>
					{/each}
				</fieldset>
			{/if}
			<EndChooser bind:value={ends} />
			<label class="field">
				<span>Password <span class="muted">({former?.has_password ? 'the old link had one' : 'optional'})</span></span>
				<!-- Shown as it is typed, because the sender has to pass it on. -->
				<input class="input" bind:value={password} required={former?.has_password} maxlength="256" autocomplete="off" autocapitalize="off" spellcheck="false" />
				{#if password !== ''}<span class="hint">Send it separately from the link. It cannot be shown again.</span>{/if}
			</label>
			{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
		</form>
	{/if}
	{#snippet help()}<GuideLink page="WEB" section="share" text="Help" />{/snippet}
	{#snippet actions()}
		{#if made}
			<button class="button" onclick={onclose}>Close</button>
			<button {@attach focus} class="button primary" onclick={async () => (copied = await copyText(address))}>
				<Icon name={copied ? 'check' : 'copy'} /><span aria-live="polite">{copied ? 'Copied' : 'Copy the link'}</span>
			</button>
		{:else if !isAllowed}
			<button class="button" onclick={onclose}>Close</button>
		{:else}
			<button class="button" onclick={onclose}>Cancel</button>
			<button class="button primary" form="{id}-form" disabled={submission.busy || isTooMany}><Icon name="link" />{submission.busy ? 'Creating…' : 'Create link'}</button>
		{/if}
	{/snippet}
</Dialog>

<style>
	.grid {
		gap: 18px;
	}
</style>
