<!-- The users who have access to a folder. Its owner and admins can change that. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { api, type FolderAccess, type FolderMember, type FolderRole } from '$lib/api';
	import { shortName } from '$lib/format/names';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { sharing } from '$lib/state/sharing.svelte';
	import { Submission } from '$lib/state/submission.svelte';
	import Dialog from '../Dialog.svelte';
	import Icon from '../Icon.svelte';
	import Loaded from '../Loaded.svelte';

	const { folder, onclose }: { folder: string; onclose: () => void } = $props();

	const LABELS: Record<FolderRole, string> = { none: 'No access', read: 'Can view', write: 'Can edit', owner: 'Owner', home: 'Owner' };
	const roles: FolderRole[] = $derived(session.operates ? ['read', 'write', 'owner'] : ['read', 'write']);

	let people = $state.raw<string[]>([]);
	let newUser = $state('');
	let newRole = $state<FolderRole>('read');
	const submission = new Submission();
	const remote = new Remote(async (signal) => {
		people = await api.sharing.people(signal);
		return api.sharing.get(folder, signal);
	});
	onMount(() => remote.start());

	const isChangeable = (access: FolderAccess, member: FolderMember): boolean => access.may_manage && member.through === folder && roles.includes(member.role);

	/** A reader of a parent folder can still be allowed to edit this one. */
	const candidates = ({ members }: FolderAccess): string[] =>
		people.filter((name) => !members.some(({ user, role, through }) => user === name && (through === folder || role !== 'read')));

	async function setRole(user: string, role: FolderRole): Promise<void> {
		remote.value = await api.sharing.change(folder, { user, role });
		sharing.loadFolders();
	}

	async function choose({ user, role }: FolderMember, select: HTMLSelectElement): Promise<void> {
		await submission.run(() => setRole(user, select.value as FolderRole));
		if (submission.error) select.value = role;
	}

	const add = submission.handler(async () => {
		await setRole(newUser, newRole);
		newUser = '';
	});
</script>

{#snippet options(offered: FolderRole[])}
	{#each offered as role (role)}<option value={role}>{LABELS[role]}</option>{/each}
{/snippet}

<Dialog title="Who has access to {shortName(folder)}" subject={shortName(folder)} busy={submission.busy} {onclose}>
	<Loaded {remote}>
		{#snippet children(access)}
			<ul>
				{#each access.members as member (`${member.user}/${member.through}`)}
					<li class="row">
						<Icon name="person" />
						<p class="break">
							{member.user}{member.user === session.user?.name ? ' (you)' : ''}
							{#if member.through !== folder}<span class="hint">{member.through === '/' ? 'in all folders' : `through the folder ${shortName(member.through)}`}</span>{/if}
						</p>
						{#if isChangeable(access, member)}
							<select class="select" aria-label="Access of {member.user}" value={member.role} onchange={(event) => void choose(member, event.currentTarget)}>
								{@render options([...roles, 'none'])}
							</select>
						{:else}<span class="muted">{LABELS[member.role]}</span>{/if}
					</li>
				{:else}
					<li class="muted">It is not shared with anyone.</li>
				{/each}
			</ul>
			{#if !access.may_manage}
				<p class="hint">{folder === session.user?.home ? 'To share files, give people access to a folder inside your home folder.' : 'Only its owner or the administrator can change this.'}</p>
			{:else if candidates(access).length > 0}
				<form class="row wrap" onsubmit={add}>
					<select class="select person" aria-label="Person to add" required bind:value={newUser}>
						<option value="" disabled>Add a person…</option>
						{#each candidates(access) as name (name)}<option value={name}>{name}</option>{/each}
					</select>
					<select class="select" aria-label="Access of the new person" bind:value={newRole}>{@render options(roles)}</select>
					{#if newUser !== ''}<button class="button primary" disabled={submission.busy}>Give access</button>{/if}
				</form>
			{/if}
			{#if submission.error}<p class="error break" role="alert">{submission.error}</p>{/if}
			<p class="hint">Administrators, links and keys may have access too.</p>
		{/snippet}
	</Loaded>
	{#snippet actions()}<button class="button" disabled={submission.busy} onclick={onclose}>{newUser === '' ? 'Done' : 'Cancel'}</button>{/snippet}
</Dialog>

<style>
	li.row {
		min-height: 48px;
	}
	li p {
		display: grid;
		flex: 1;
		line-height: 1.3;
	}
	.person {
		flex: 1 1 0;
		width: 0;
	}
	form .button {
		flex-basis: 100%;
	}
</style>
