<!-- Concurrent versions of a name, side by side: keep one, or keep another under a name of its own. -->
<script lang="ts">
	import { api, type Stat, type VersionInfo } from '$lib/api';
	import { bytes, dateTime, shortId } from '$lib/format/format';
	import { beside, nodeOf, visible } from '$lib/format/names';
	import { download } from '$lib/state/download';
	import { explain } from '$lib/state/explain';
	import { session } from '$lib/state/session.svelte';
	import { settings } from '$lib/state/settings.svelte';
	import { toasts } from '$lib/state/toasts.svelte';
	import { work } from '$lib/state/work.svelte';
	import Icon from './Icon.svelte';
	import Preview from './Preview.svelte';

	const { name, onresolved }: { name: string; onresolved: () => void } = $props();

	let stat = $state.raw<Stat | null>(null);
	let error = $state<string | null>(null);
	let busy = $state(false);

	$effect(() => {
		api.stat(name).then(
			(found) => (stat = found),
			(e: unknown) => (error = explain(e))
		);
	});


	/** Removes every other version; what nobody has looked at, for it came meanwhile, stays. */
	async function keep(kept: VersionInfo) {
		if (!stat) return;
		await act(async () => {
			for (const other of stat?.versions ?? []) {
				if (other.version !== kept.version) await api.remove(name, { version: other.version });
			}
			toasts.show(`Kept the version of ${nodeOf(kept.version)}`, 'good');
			onresolved();
		});
	}

	/** Copies a version under a name of its own, then removes it here. */
	async function keepBoth(other: VersionInfo) {
		await act(async () => {
			let attempt = 1;
			while ((await api.head(beside(name, attempt))) !== null) attempt += 1;
			const to = beside(name, attempt);
			await api.copy({ from: name, version: other.version }, to, settings.durability);
			await api.remove(name, { version: other.version });
			toasts.show(`The other version is now ${visible(to)}`, 'good', undefined, visible(to));
			if ((stat?.versions.length ?? 0) <= 2) onresolved();
			else stat = await api.stat(name);
		});
	}

	async function act(what: () => Promise<void>) {
		busy = true;
		error = null;
		try {
			await work.track({ title: `Choosing a version of ${visible(name)}` }, what);
		} catch (e) {
			error = explain(e);
		}
		busy = false;
	}
</script>

<p class="muted">
	This file was changed in two places at once. All versions are kept until you choose one.
</p>
{#if error}<p class="notice tone-bad" role="alert"><Icon name="warn" />{error}</p>{/if}
{#if stat}
	<div class="sides">
		{#each stat.versions as version (version.version)}
			<section class="card" aria-label="Version of {nodeOf(version.version)}" data-version={version.version}>
				<header>
					<h3>Written on {nodeOf(version.version)}</h3>
					{#if version.head}<span class="badge tone-good"><Icon name="check" size={14} />current</span>
					{:else}<span class="badge tone-warn"><Icon name="conflict" size={14} />conflict</span>{/if}
				</header>
				<Preview {name} version={version.version} cid={version.cid} size={version.size} contentType={version.content_type} />
				<dl class="facts body small">
					<dt>Size</dt>
					<dd>{bytes(version.size, settings.units)}</dd>
					<dt>Stored</dt>
					<dd>{dateTime(version.created_at)}</dd>
					{#if !session.user}
						<dt>CID</dt>
						<dd><code title={version.cid}>{shortId(version.cid)}</code></dd>
					{/if}
				</dl>
				<footer class="row wrap">
					<button class="button small primary" disabled={busy} onclick={() => void keep(version)}>Keep this one</button>
					{#if !version.head}<button class="button small" disabled={busy} onclick={() => void keepBoth(version)}>Keep as a copy</button>{/if}
					<button class="button small bare" onclick={() => void download(name, version.version)}><Icon name="download" size={16} />Download</button>
				</footer>
			</section>
		{/each}
	</div>
{:else if !error}
	<p>Reading the versions…</p>
{/if}

<style>
	.sides {
		display: grid;
		grid-template-columns: repeat(auto-fit, minmax(min(300px, 100%), 1fr));
		gap: 14px;
	}
	footer {
		padding: 0 16px 14px;
	}
	header :global(h3) {
		min-width: 0;
		overflow-wrap: anywhere;
	}
</style>
