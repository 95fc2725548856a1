<script lang="ts">
	import '../app.css';
	import type { Snapshot } from '@sveltejs/kit';
	import type { Snippet } from 'svelte';
	import { onMount, tick, untrack } from 'svelte';
	import { afterNavigate, beforeNavigate, goto, preloadCode, replaceState } from '$app/navigation';
	import { page } from '$app/state';
	import Connection from '$lib/components/Connection.svelte';
	import FolderNav from '$lib/components/FolderNav.svelte';
	import GuideLink from '$lib/components/GuideLink.svelte';
	import Icon from '$lib/components/Icon.svelte';
	import InterruptedWork from '$lib/components/InterruptedWork.svelte';
	import Logo from '$lib/components/Logo.svelte';
	import ManageNav from '$lib/components/ManageNav.svelte';
	import QuestionDialog from '$lib/components/QuestionDialog.svelte';
	import SaveDialog from '$lib/components/SaveDialog.svelte';
	import ProviderReturn from '$lib/components/signin/ProviderReturn.svelte';
	import SignIn from '$lib/components/signin/SignIn.svelte';
	import SignInLink from '$lib/components/signin/SignInLink.svelte';
	import Welcome from '$lib/components/signin/Welcome.svelte';
	import Toasts from '$lib/components/Toasts.svelte';
	import UploadDock from '$lib/components/UploadDock.svelte';
	import { isIos } from '$lib/format/device';
	import { isGuide } from '$lib/format/guide';
	import { overallStyle } from '$lib/format/health';
	import { readSignInCode, readWelcome } from '$lib/format/links';
	import { folderHref } from '$lib/format/names';
	import { afterFirstLoad } from '$lib/state/after-first-load';
	import { keepScreenOn } from '$lib/state/awake';
	import { drafts } from '$lib/state/drafts.svelte';
	import { refuseStrayFiles } from '$lib/state/drag';
	import { failover } from '$lib/state/failover.svelte';
	import { following } from '$lib/state/following';
	import { inbox } from '$lib/state/inbox';
	import { live } from '$lib/state/live.svelte';
	import { isReturnFromProvider } from '$lib/state/provider-visit';
	import { questions } from '$lib/state/questions.svelte';
	import { saving } from '$lib/state/saving.svelte';
	import { mayOpen, OWNER_PAGES, tabsFor } from '$lib/state/screens';
	import { cancelScrollRestore, restoreScroll } from '$lib/state/scroll';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { hasUnfinishedWork, UPLOAD_JOB } from '$lib/state/unsaved';
	import { uploads } from '$lib/state/uploads.svelte';
	import { work } from '$lib/state/work.svelte';

	const { children }: { children: Snippet } = $props();

	const barred = $derived(live.link === 'barred');
	const start = $derived(folderHref(session.startFolder));
	const isAllowed = $derived(mayOpen(session, page.url));
	const overall = $derived(overallStyle(live));
	/** A phone has no room for the badge with the cluster's state. */
	const trouble = $derived(overall?.tone === 'warn' || overall?.tone === 'bad' ? overall : null);
	const signInCode = $derived(readSignInCode(page.url.hash));
	const welcome = $derived(readWelcome(page.url.hash));
	const isFromProvider = $derived(isReturnFromProvider(page.url));
	/** The holder of a link sees what was shared, without this app around it. */
	const friend = $derived(page.route.id === '/share');
	/** The guide needs no sign-in and no working cluster. */
	const showsGuide = $derived(isGuide(page.url));
	/**
	 * An installed app starts at the sign-in, which is of no use to the holder of a link. On iOS it can save files only over https,
	 * so without https the icon on the home screen should open Safari.
	 */
	const isInstallable = $derived(!friend && (isSecureContext || !isIos(navigator)));

	const identity = $derived(friend || showsGuide || welcome || isFromProvider || signInCode !== null ? undefined : session.me?.id);
	$effect(() => {
		if (identity !== undefined && !isAllowed) void goto(start, { replaceState: true });
	});

	// Only an operator starts on the overview. Any other key starts in its folder, unless the address names something else.
	$effect(() => {
		if (identity === undefined) return;
		untrack(() => {
			const [path, home] = [page.url.pathname, folderHref(session.home)];
			if (isAllowed && !session.operates && path !== home && page.url.search === '' && /^\/(files\/?)?$/.test(path)) void goto(home, { replaceState: true });
		});
	});

	// The owner's pages are one chunk. It is fetched ahead of need, so that they still open when the node is down.
	const needsOwnerPages = $derived(identity !== undefined && !session.isMember);
	const preloadOwnerPages = () => void preloadCode('/cluster').catch(() => toasts.show('Some pages could not be loaded. Reload to open them.', 'bad'));
	$effect(() => {
		if (needsOwnerPages) return afterFirstLoad(preloadOwnerPages);
	});

	// The router drops the state of a history entry on a reload, which would close the viewer.
	let isFirstPage = true;
	afterNavigate(({ type }) => (isFirstPage = type === 'enter'));
	beforeNavigate(cancelScrollRestore);
	export const snapshot: Snapshot<{ state: App.PageState; top: number }> = {
		capture: () => ({ state: page.state, top: scrollY }),
		restore: ({ state, top }) => {
			if (top > 0) restoreScroll(top);
			if (isFirstPage && (state?.viewing || state?.recent)) void tick().then(() => replaceState(location.href, state));
		}
	};

	// Only later renames are followed.
	$effect(() => {
		if (identity !== undefined) untrack(() => void following.check());
	});

	const caller = $derived(session.user?.name ?? session.me?.id);
	$effect(() => {
		if (caller !== undefined) return work.start(caller);
	});

	const isUploading = $derived(uploads.unfinished > 0);
	$effect(() => {
		if (isUploading) return work.begin(UPLOAD_JOB);
	});

	// A phone suspends the page when its screen turns off.
	const hasJobs = $derived(work.jobs.length > 0);
	$effect(() => {
		if (hasJobs) return keepScreenOn();
	});

	/** An installed app is rarely reloaded. */
	function onvisibilitychange(): void {
		if (!document.hidden) session.refresh();
	}

	/** The next person at this browser must not find the last one's drafts and uploads. */
	function discardWork(): void {
		drafts.closeAll();
		uploads.cancelAll();
		uploads.clear();
		questions.cancelAll();
		toasts.clear();
		saving.pending = null;
	}

	onMount(() => {
		settings.apply();
		const stops = friend || showsGuide ? [] : [live.start(), failover.start(), following.start(), inbox.start(), session.whenOwnerLeaves(discardWork)];
		const unload = (event: BeforeUnloadEvent) => {
			if (hasUnfinishedWork()) event.preventDefault();
		};
		addEventListener('beforeunload', unload);
		return () => {
			for (const stop of stops) stop();
			removeEventListener('beforeunload', unload);
		};
	});
</script>

<svelte:window ondragover={refuseStrayFiles} />
<svelte:document {onvisibilitychange} />

<svelte:head>{#if isInstallable}<link rel="manifest" href="/_app/manifest.webmanifest" />{/if}</svelte:head>

{#if !friend}<a class="skip button" href="#main">Skip to the content</a>{/if}

{#if friend}
	<Connection />
	<InterruptedWork />
	{@render children()}
{:else if showsGuide}
	<main id="main" tabindex="-1">{@render children()}</main>
{:else if welcome}
	<main class="gate" id="main">{#key welcome.code}<Welcome {...welcome} />{/key}</main>
{:else if signInCode !== null}
	<main class="gate" id="main">{#key signInCode}<SignInLink code={signInCode} />{/key}</main>
{:else if isFromProvider}
	<main class="gate" id="main"><ProviderReturn /></main>
{:else if session.needed}
	<main class="gate" id="main"><SignIn /></main>
{:else if page.url.pathname === OWNER_PAGES.setup}
	<Connection />
	<main id="main" tabindex="-1">{#if isAllowed}{@render children()}{/if}</main>
{:else}
	<div class="shell">
		<nav aria-label="Screens" class:personal={session.user !== null}>
			<a class="brand" href={start} aria-label="KeplerFS, home"><Logo /><span>KeplerFS</span></a>
			<ul>
				{#each tabsFor(session, page.url) as tab (tab.label)}
					<li class:wide-only={tab.wideOnly}>
						<a href={tab.href} aria-current={tab.isCurrent ? 'page' : undefined}><Icon name={tab.icon} size={20} /><span>{tab.label}</span></a>
						{#if tab.href === '/' && trouble}<span class="dot narrow-only tone-{trouble.tone}" role="img" aria-label={trouble.word}></span>{/if}
					</li>
				{/each}
			</ul>
			{#if session.user}<FolderNav user={session.user} />{/if}
			<div class="foot">
				{#if session.isMember}
					<span class="hint via cut">Signed in as {session.user?.name}</span>
				{:else if barred}
					{#if session.signedIn}<a class="badge tone-plain" href="/settings"><Icon name="key" size={14} />with a key</a>{/if}
				{:else if overall}
					{@const { word, tone, icon } = overall}
					<a class="badge tone-{tone}" href="/"><Icon name={icon} size={14} />{word}</a>
				{:else}
					<span class="badge tone-plain"><Icon name="wait" size={14} />connecting</span>
				{/if}
				{#if live.me && !session.isMember}<span class="hint via cut">via {live.me}</span>{/if}
				{#if session.me?.id === 'anyone'}<button class="button small" onclick={() => (session.needed = true)}>Sign in</button>{/if}
				<span class="hint wide-only"><GuideLink page="WEB" text="Guide" /></span>
			</div>
		</nav>
		<div class="screen">
			<Connection />
			<InterruptedWork />
			<ManageNav />
			<main id="main" tabindex="-1">{#if isAllowed}{@render children()}{/if}</main>
		</div>
	</div>
{/if}
{#if !friend && !session.needed}<UploadDock />{/if}
{#each questions.open ? [questions.open] : [] as question (question)}<QuestionDialog {question} />{/each}
{#if saving.pending}{#key saving.pending}<SaveDialog {...saving.pending} onclose={() => (saving.pending = null)} />{/key}{/if}
<Toasts />

<style>
	.shell {
		display: grid;
		grid-template-columns: var(--rail) minmax(0, 1fr);
		min-height: 100dvh;
	}
	nav {
		position: sticky;
		top: 0;
		height: 100dvh;
		display: flex;
		flex-direction: column;
		padding: 18px 12px 16px;
		border-right: 1px solid var(--line);
		background: var(--surface);
	}
	.brand {
		display: flex;
		align-items: center;
		gap: 10px;
		padding: 2px 10px 20px;
		color: var(--text);
		font-size: 1.14rem;
		font-weight: 660;
		letter-spacing: -0.02em;
	}
	.brand:hover {
		text-decoration: none;
	}
	ul {
		display: grid;
		gap: 2px;
	}
	li a {
		display: flex;
		align-items: center;
		gap: 11px;
		min-height: 38px;
		padding: 0 11px;
		border-radius: var(--radius-small);
		color: var(--muted);
		font-weight: 540;
	}
	li a:hover {
		background: var(--hover);
		color: var(--text);
		text-decoration: none;
	}
	li a[aria-current] {
		background: var(--accent-soft);
		color: var(--accent);
	}
	li {
		position: relative;
	}
	.dot {
		position: absolute;
		top: 7px;
		left: calc(50% + 9px);
		width: 9px;
		height: 9px;
		border-radius: 50%;
		background: var(--tone-fill);
		pointer-events: none;
	}
	.foot {
		display: grid;
		justify-items: start;
		gap: 6px;
		margin-top: auto;
		padding: 0 10px;
		min-width: 0;
	}
	.via {
		max-width: 100%;
	}
	.screen {
		min-width: 0;
	}
	.gate {
		display: grid;
		place-items: center;
		min-height: 100dvh;
		padding: 20px;
	}
	.skip {
		position: fixed;
		z-index: 100;
		top: 10px;
		left: 10px;
		transform: translateY(-200%);
	}
	.skip:focus {
		transform: none;
	}

	@media (max-width: 760px) {
		.shell {
			display: block;
			padding-bottom: calc(var(--bar) + env(safe-area-inset-bottom));
		}
		nav {
			position: static;
			height: auto;
			flex-direction: row;
			align-items: center;
			padding: 8px 14px;
			border-right: 0;
			border-bottom: 1px solid var(--line);
		}
		.brand {
			padding: 4px 0;
		}
		.foot {
			margin: 0 0 0 auto;
			padding: 0;
		}
		.personal {
			padding: 0;
			border: 0;
		}
		.personal .brand,
		.personal .foot,
		.via {
			display: none;
		}
		ul {
			position: fixed;
			z-index: 30;
			inset: auto 0 0;
			grid-auto-flow: column;
			grid-auto-columns: minmax(0, 1fr);
			gap: 0;
			padding: 0 4px env(safe-area-inset-bottom);
			background: var(--surface);
			border-top: 1px solid var(--line);
		}
		li a {
			flex-direction: column;
			justify-content: center;
			gap: 2px;
			min-height: var(--bar);
			padding: 0 2px;
			font-size: 0.76rem;
			border-radius: 0;
		}
		li a:hover,
		li a[aria-current] {
			background: none;
		}
		li a:focus-visible {
			outline-offset: -3px;
		}
	}
</style>
