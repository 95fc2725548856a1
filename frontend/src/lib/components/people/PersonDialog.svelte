<!-- Adds a user, or changes a user's permissions. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type Grant, type UserInfo, type Welcome } from '$lib/api';
	import { plural, unitsOf } from '$lib/format/format';
	import { grant, type Choice } from '$lib/format/grants';
	import { describeNewFolders, folderName, hasRight, rowProblem, setRight, toGrants, toRows } from '$lib/format/permissions';
	import { endingLinks } from '$lib/format/sharing';
	import { KeyList } from '$lib/state/keys.svelte';
	import { listNames } from '$lib/state/questions.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import Details from '../Details.svelte';
	import Dialog from '../Dialog.svelte';
	import GuideLink from '../GuideLink.svelte';
	import PermissionRows from '../PermissionRows.svelte';
	import OnlyAdminNotice from './OnlyAdminNotice.svelte';

	interface Props {
		/** Absent for a new user. */
		user?: UserInfo;
		isOnlyAdmin?: boolean;
		/** A new user comes with a welcome code. */
		onsaved: (welcome?: Welcome) => void;
		onclose: () => void;
	}
	const { user, isOnlyAdmin = false, onsaved, onclose }: Props = $props();
	const id = $props.id();

	const CHOICES: [Choice, string][] = [
		['write', 'Read and write'],
		['share', 'Read, write and share'],
		['read', 'Read'],
		['readShare', 'Read and share']
	];
	const gigabyte = unitsOf(settings.units)[3]!;
	const isAdminGrant = ({ right, on }: Grant): boolean => right === 'admin' && on === '/';
	// svelte-ignore state_referenced_locally
	const before = user ?? { grants: [], shares_home: true };

	let name = $state('');
	let home = $state('');
	let quota = $state<number | null>(null);
	let rows = $state(toRows(before.grants.filter((one) => !isAdminGrant(one))));
	let sharesHome = $state(before.shares_home);
	let isAdmin = $state(before.grants.some(isAdminGrant));
	const submission = new Submission();
	const chosenGrants = (): Grant[] => [...toGrants(rows), ...(isAdmin ? grant('admin', '') : [])];
	const shownGrants = JSON.stringify(chosenGrants());

	const readable = $derived(rows.filter((row) => hasRight(row, 'read')));
	const sharesAll = $derived(readable.every((row) => hasRight(row, 'share')));
	const sharesSome = $derived(readable.some((row) => hasRight(row, 'share')));
	const setSharesAll = (isGiven: boolean) => readable.forEach((row) => setRight(row, 'share', isGiven));

	const links = new KeyList(({ kind, user: maker, expires }) => kind === 'link' && maker === user?.name && !(expires && Date.parse(expires) < Date.now()));
	const withHome = (grants: Grant[], shares: boolean): Grant[] => (user ? [...grants, ...grant(shares ? 'share' : 'write', user.home)] : grants);
	const ending = $derived(endingLinks(links.items, withHome(before.grants, before.shares_home), withHome(chosenGrants(), sharesHome)));
	onMount(() => {
		if (user) void links.load();
		return () => links.stop();
	});

	const onsubmit = submission.handler(async () => {
		const permissions = { grants: chosenGrants(), shares_home: sharesHome };
		if (user) {
			// Others may have changed the rest while the dialog was open.
			const isEdited = JSON.stringify(permissions.grants) !== shownGrants;
			const change = { ...(isEdited ? { grants: permissions.grants, grants_before: before.grants } : {}), ...(sharesHome === before.shares_home ? {} : { shares_home: sharesHome }) };
			const note = describeNewFolders(await api.users.update(user.name, change));
			if (note) toasts.show(note);
			return onsaved();
		}
		const welcome = await api.users.create({
			name: name.trim(),
			...permissions,
			...(home.trim() === '' ? {} : { home: folderName(home) }),
			...(quota ? { quota_bytes: Math.round(quota * gigabyte.bytes) } : {})
		});
		onsaved(welcome);
	});
</script>

<Dialog title={user ? `Permissions of ${user.name}` : 'Add a person'} busy={submission.busy} {onclose}>
	<form id="{id}-form" class="grid" {onsubmit}>
		{#if !user}
			<label class="field"><span>Name</span><input data-first class="input" required maxlength="40" autocomplete="off" bind:value={name} /></label>
		{/if}
		<PermissionRows legend="Shared folders" choices={CHOICES} optional bind:rows />
		{#if readable.length > 0}
			<label class="choice">
				<input type="checkbox" indeterminate={sharesSome && !sharesAll} bind:checked={() => sharesAll, setSharesAll} />
				May share links to files in these folders
			</label>
		{/if}
		<label class="choice"><input type="checkbox" bind:checked={isAdmin} />Administrator: sees every file and manages everything</label>
		{#if user && isOnlyAdmin && !isAdmin}<OnlyAdminNotice name={user.name} />{/if}
		<Details label="More options">
			{#if !user}
				<div class="pair">
					<label class="field"><span>Home folder</span><input class="input" placeholder={name.trim() || 'Their name'} autocomplete="off" spellcheck="false" bind:value={home} /></label>
					<label class="field"><span>Quota in {gigabyte.name}</span><input class="input" type="number" min="0.001" step="any" placeholder="No limit" bind:value={quota} /></label>
				</div>
			{/if}
			<label class="choice"><input type="checkbox" bind:checked={sharesHome} />May share links to their own files</label>
		</Details>
		{#if ending.length > 0}
			<p class="notice tone-warn break" role="status">
				Saving ends {plural(ending.length, 'share link')} for good: {listNames(ending.map(({ name, grants }) => name || (grants[0]?.on ?? '')))}
			</p>
		{:else if links.error}<p class="error break">Their links could not be checked: {links.error}</p>{/if}
		{#if submission.error}<p class="error" role="alert">{submission.error}</p>{/if}
	</form>
	{#snippet help()}<GuideLink page="PEOPLE" section="add-a-person" text="Help" />{/snippet}
	{#snippet actions()}
		<button class="button" onclick={onclose}>Cancel</button>
		<button class="button primary" form="{id}-form" disabled={submission.busy || rowProblem(rows) !== null}>{user ? 'Save' : 'Add'}</button>
	{/snippet}
</Dialog>

<style>
	.pair {
		display: grid;
		grid-template-columns: minmax(0, 3fr) minmax(0, 2fr);
		gap: 12px;
	}
</style>
