<!-- The users. `?add` opens the dialog for a new one. -->
<script lang="ts">
	import { onMount } from 'svelte';
	import { page } from '$app/state';
	import { api, type UserInfo, type Welcome } from '$lib/api';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import Loaded from '$lib/components/Loaded.svelte';
	import Menu, { type MenuItem } from '$lib/components/Menu.svelte';
	import PersonDialog from '$lib/components/people/PersonDialog.svelte';
	import ProviderCard from '$lib/components/people/ProviderCard.svelte';
	import RemoveFactorDialog from '$lib/components/people/RemoveFactorDialog.svelte';
	import RemovePersonDialog from '$lib/components/people/RemovePersonDialog.svelte';
	import ResetDialog from '$lib/components/people/ResetDialog.svelte';
	import SignOutDialog from '$lib/components/people/SignOutDialog.svelte';
	import WelcomeDialog from '$lib/components/people/WelcomeDialog.svelte';
	import QuotaDialog from '$lib/components/QuotaDialog.svelte';
	import { bytes } from '$lib/format/format';
	import { describe } from '$lib/format/grants';
	import { folderHref, visible } from '$lib/format/names';
	import { dropQuery } from '$lib/state/query';
	import { quotas } from '$lib/state/quotas.svelte';
	import { Remote } from '$lib/state/remote.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { isOnlyAdmin } from '$lib/state/setup';
	import { toasts } from '$lib/state/toasts.svelte';

	type Person = UserInfo & { hasSecondFactor: boolean };
	type Open = { kind: 'add' } | { kind: 'edit' | 'quota' | 'reset' | 'remove-factor' | 'sign-out' | 'remove'; user: UserInfo } | { kind: 'welcome'; welcome: Welcome };

	const users = new Remote(async (signal): Promise<Person[]> => {
		void quotas.load();
		const [all, factors] = await Promise.all([api.users.list(signal), api.secondFactors.list(signal)]);
		return all.map((user) => ({ ...user, hasSecondFactor: factors.some((factor) => factor.user === user.name) }));
	});
	let dialog = $state.raw<Open | null>(page.url.searchParams.has('add') ? { kind: 'add' } : null);

	onMount(() => users.start());

	function onclose(): void {
		dialog = null;
		dropQuery('add');
		void users.load();
	}

	function onsaved(welcome?: Welcome): void {
		onclose();
		if (welcome) dialog = { kind: 'welcome', welcome };
	}

	const invite = ({ name }: UserInfo) => api.users.createWelcome(name).then(onsaved, (error: unknown) => toasts.fail('Welcome link', error));

	const menu = (user: Person): MenuItem[] => [
		{ label: 'Permissions…', icon: 'folder', run: () => (dialog = { kind: 'edit', user }) },
		{ label: 'Set quota…', icon: 'info', run: () => (dialog = { kind: 'quota', user }) },
		{ label: 'New welcome link', icon: 'link', may: !user.has_password, run: () => void invite(user) },
		{ label: 'Reset password…', icon: 'key', may: user.has_password, run: () => (dialog = { kind: 'reset', user }) },
		{ label: 'Remove second factor…', icon: 'phone', may: user.hasSecondFactor && user.name !== session.user?.name, run: () => (dialog = { kind: 'remove-factor', user }) },
		{ label: 'Sign out everywhere…', icon: 'lock', run: () => (dialog = { kind: 'sign-out', user }) },
		{ label: 'Remove…', icon: 'trash', danger: true, run: () => (dialog = { kind: 'remove', user }) }
	];
</script>

<svelte:head><title>People · KeplerFS</title></svelte:head>

<div class="page">
	<header class="top">
		<h1>People</h1>
		<GuideLink page="PEOPLE" text="Help" />
		<button class="button primary" onclick={() => (dialog = { kind: 'add' })}><Icon name="plus" />Add a person</button>
	</header>

	<section class="card">
		<Loaded remote={users}>
			{#snippet children(all)}
				<ul>
					{#each all as user (user.name)}
						{@const quota = quotas.items.find(({ folder }) => folder === user.home)}
						<li class="row person" data-row={user.name}>
							<Icon name="person" size={22} />
							<div class="break">
								<h2 class="row wrap">
									<span translate="no">{user.name}</span>
									{#if !user.has_password}<span class="badge tone-plain"><Icon name="wait" size={14} />invited</span>{/if}
									{#if user.hasSecondFactor}<span class="badge tone-good"><Icon name="lock" size={14} />second factor</span>{/if}
								</h2>
								<p class="muted">
									Home folder <a translate="no" href={folderHref(user.home)}>{visible(user.home)}</a>{#if quota}, {bytes(quota.used, settings.units)} of {bytes(quota.bytes, settings.units)} used{/if}
								</p>
								{#if user.has_lost_home}<p class="error">The home folder was deleted. Restore it from the trash.</p>{/if}
								{#each describe(user.grants) as line (line)}<p class="muted">{line}</p>{/each}
							</div>
							<Menu label="Actions for {user.name}" items={() => menu(user)} />
						</li>
					{:else}
						<li class="empty">
							<Icon name="person" size={34} /><strong>No people yet</strong>
							<p>Each person gets a password, a home folder and the folders that you share with them.</p>
						</li>
					{/each}
				</ul>
			{/snippet}
		</Loaded>
	</section>

	<ProviderCard />
</div>

{#if dialog?.kind === 'add'}<PersonDialog {onsaved} {onclose} />
{:else if dialog?.kind === 'edit'}<PersonDialog user={dialog.user} isOnlyAdmin={isOnlyAdmin(dialog.user, users.value ?? [])} {onsaved} {onclose} />
{:else if dialog?.kind === 'quota'}<QuotaDialog folder={dialog.user.home} {onclose} />
{:else if dialog?.kind === 'reset'}<ResetDialog user={dialog.user} {onsaved} {onclose} />
{:else if dialog?.kind === 'remove-factor'}<RemoveFactorDialog user={dialog.user.name} {onclose} />
{:else if dialog?.kind === 'sign-out'}<SignOutDialog user={dialog.user} {onclose} />
{:else if dialog?.kind === 'welcome'}<WelcomeDialog welcome={dialog.welcome} {onclose} />
{:else if dialog?.kind === 'remove'}<RemovePersonDialog user={dialog.user} isOnlyAdmin={isOnlyAdmin(dialog.user, users.value ?? [])} {onclose} />{/if}

<style>
	.person {
		gap: 14px;
		padding: 12px 10px 12px 16px;
	}
	.person + .person {
		border-top: 1px solid var(--line);
	}
	.person > :global(svg) {
		color: var(--accent);
	}
	.person > div {
		flex: 1;
	}
</style>
