<script lang="ts">
	import '../app.css';
	import type { Snapshot } from '@sveltejs/kit';
	import type { Snippet } from 'svelte';
	import { onMount, tick, untrack } from 'svelte';
	import { afterNavigate, goto, replaceState } from '$app/navigation';
	import { page } from '$app/state';
	import Connection from '$lib/components/Connection.svelte';
	import Icon, { type IconName } from '$lib/components/Icon.svelte';
	import Logo from '$lib/components/Logo.svelte';
	import SignIn from '$lib/components/SignIn.svelte';
	import Toasts from '$lib/components/Toasts.svelte';
	import UploadDock from '$lib/components/UploadDock.svelte';
	import { readSignInCode } from '$lib/format/links';
	import { folderHref } from '$lib/format/names';
	import { keepScreenOn } from '$lib/state/awake';
	import { drafts } from '$lib/state/drafts.svelte';
	import { failover } from '$lib/state/failover.svelte';
	import { live } from '$lib/state/live.svelte';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { uploads } from '$lib/state/uploads.svelte';
	import { GLYPHS, TITLES } from '$lib/state/verdict';

	const { children }: { children: Snippet } = $props();

	interface Place {
		href: string;
		label: string;
		icon: IconName;
		also?: string;
		/** The access that it needs, if any. */
		for?: 'cluster' | 'keys';
		/** Others reach it from the overview. */
		operatorsOnly?: boolean;
	}
	const FILES: Place = { href: '/files/', label: 'Files', icon: 'files', also: '/file/' };
	const PLACES: Place[] = [
		{ href: '/', label: 'Overview', icon: 'overview', for: 'cluster' },
		FILES,
		{ href: '/cluster', label: 'Cluster', icon: 'cluster', also: '/nodes/', for: 'cluster', operatorsOnly: true },
		{ href: '/activity', label: 'Activity', icon: 'activity', for: 'cluster', operatorsOnly: true },
		{ href: '/access', label: 'Access', icon: 'key', for: 'keys' },
		{ href: '/connect', label: 'Connect', icon: 'connect', for: 'cluster' },
		{ href: '/settings', label: 'Settings', icon: 'settings' }
	];
	const barred = $derived(live.link === 'barred');
	const home = $derived(folderHref(session.home));
	const places = $derived.by(() => {
		const offered = PLACES.filter((place) => (place.for === 'cluster' ? !barred : place.for !== 'keys' || session.managesKeys || session.signsInDevices));
		return session.operates ? offered : [FILES, ...offered.filter((place) => place !== FILES && !place.operatorsOnly)];
	});
	const signInCode = $derived(readSignInCode(page.url.hash));
	/** The holder of a link sees what was shared, without this app around it. */
	const friend = $derived(page.route.id === '/share');
	const TONES = { ok: 'good', degraded: 'warn', 'at-risk': 'bad', unavailable: 'bad' } as const;

	const here = (place: Place): boolean => {
		const path = page.url.pathname;
		if (place.href === '/') return path === '/';
		return path.startsWith(place.href.replace(/\/$/, '')) || (!!place.also && path.startsWith(place.also));
	};

	// A key that may not see the cluster has no use for its screens.
	$effect(() => {
		if (barred && PLACES.some((place) => place.for === 'cluster' && here(place))) void goto(home, { replaceState: true });
	});

	// Only an operator starts on the overview. Any other key starts in its folder, unless the address names something else.
	const identity = $derived(friend || signInCode !== null ? undefined : session.me?.id);
	$effect(() => {
		if (identity === undefined) return;
		untrack(() => {
			const path = page.url.pathname;
			if (!session.operates && path !== home && /^\/(files\/?)?$/.test(path)) void goto(home, { replaceState: true });
		});
	});

	// The router drops the state of a history entry on a reload, which would close the viewer.
	let isFirstPage = true;
	afterNavigate(({ type }) => (isFirstPage = type === 'enter'));
	export const snapshot: Snapshot<App.PageState> = {
		capture: () => page.state,
		restore: (state) => {
			if (isFirstPage && state?.viewing) void tick().then(() => replaceState(location.href, state));
		}
	};

	// A phone suspends the page when its screen turns off.
	const isUploading = $derived(uploads.unfinished > 0);
	$effect(() => {
		if (isUploading) return keepScreenOn();
	});

	onMount(() => {
		settings.apply();
		const stops = friend ? [] : [live.start(), failover.start(), session.whenChanged(() => session.signedIn || drafts.closeAll())];
		const unload = (event: BeforeUnloadEvent) => {
			if (uploads.unfinished > 0 || drafts.hasChanges) event.preventDefault();
		};
		addEventListener('beforeunload', unload);
		return () => {
			for (const stop of stops) stop();
			removeEventListener('beforeunload', unload);
		};
	});
</script>

{#if !friend}<a class="skip button" href="#main">Skip to the content</a>{/if}

{#if friend}
	{@render children()}
{:else if session.needed || signInCode !== null}
	<main class="gate" id="main">{#key signInCode}<SignIn code={signInCode} />{/key}</main>
{:else}
	<div class="shell">
		<nav aria-label="Screens">
			<a class="brand" href={session.operates ? '/' : home} aria-label="KeplerFS, home"><Logo /><span>KeplerFS</span></a>
			<ul>
				{#each places as place (place.href)}
					<li>
						<a href={place === FILES ? home : place.href} aria-current={here(place) ? 'page' : undefined}>
							<Icon name={place.icon} size={20} /><span>{place.label}</span>
						</a>
					</li>
				{/each}
			</ul>
			<div class="foot">
				{#if barred}
					{#if session.signedIn}<a class="badge tone-plain" href="/settings"><Icon name="key" size={14} />with a key</a>{/if}
				{:else if live.link === 'lost'}
					<span class="badge tone-bad"><Icon name="cross" size={14} />not connected</span>
				{:else if live.verdict}
					<a class="badge tone-{TONES[live.verdict.word]}" href="/">
						<Icon name={GLYPHS[live.verdict.word] as IconName} size={14} />{TITLES[live.verdict.word]}
					</a>
				{:else}
					<span class="badge tone-plain"><Icon name="wait" size={14} />connecting</span>
				{/if}
				{#if live.me}<span class="hint via cut">via {live.me}</span>{/if}
				{#if session.me?.id === 'anyone'}<button class="button small" onclick={() => (session.needed = true)}>Sign in</button>{/if}
			</div>
		</nav>
		<div class="screen">
			<Connection />
			<main id="main" tabindex="-1">{@render children()}</main>
		</div>
	</div>
{/if}
{#if !friend}<UploadDock />{/if}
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
