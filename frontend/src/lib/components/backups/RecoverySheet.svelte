<!-- All that a restore needs, except the credentials. While it is shown, the browser prints nothing else. -->
<script lang="ts">
	import type { BackupCheck } from '$lib/api';
	import Copy from '../Copy.svelte';

	/** Without `password`, the sheet has a line to write it on. */
	const { check, password }: { check: BackupCheck; password?: string } = $props();

	/** A dialog clips what it prints, so a copy outside of the app is printed. */
	function printable(sheet: HTMLElement): () => void {
		const copy = document.body.appendChild(sheet.cloneNode(true));
		document.body.classList.add('prints-sheet');
		return () => {
			document.body.classList.remove('prints-sheet');
			document.body.removeChild(copy);
		};
	}
</script>

<article class="grid tight break" aria-label="Recovery sheet" {@attach printable}>
	<h3>KeplerFS recovery sheet</h3>
	<p class="paper">Keep a copy away from the cluster: without the password, the backup cannot be read.</p>
	<dl>
		<dt>Target</dt>
		<dd><code>{check.target}</code></dd>
		<dt>Password</dt>
		<dd class="password"><code data-testid="backup-password">{password ?? '_'.repeat(29)}</code></dd>
	</dl>
	<div class="grid tight small paper">
		<p>To restore, set up a new cluster. Open Manage, then Backups, and choose “Restore from elsewhere”.</p>
		<div class="grid tight">
			<h3>From a terminal</h3>
			<p>{check.recovery.preparation}</p>
			<p>To get files, users and settings back into a new cluster:<br /><code>{check.recovery.kepler_command}</code></p>
			<p>To get the files into restored/files without KeplerFS, with restic 0.14 or later:<br /><code>{check.recovery.restic_command}</code></p>
		</div>
	</div>
</article>
<p class="row wrap">
	<button type="button" class="button" onclick={() => print()}>Print or save as PDF</button>
	{#if password}<Copy text={password} label="Copy the password" shown="Copy the password" />{/if}
</p>

<style>
	article {
		padding: 14px;
		border: 1px dashed var(--line-strong);
		border-radius: var(--radius-small);
	}
	dt {
		margin-top: 6px;
		font-weight: 560;
	}
	.password {
		font-size: 1.1rem;
		font-weight: 600;
	}
	@media screen {
		.paper,
		:global(body) > article {
			display: none;
		}
	}
	@media print {
		:global(.prints-sheet #app) {
			display: none;
		}
		:global(body.prints-sheet) {
			background: white;
			color: black;
		}
		article,
		article .grid {
			gap: 6mm;
			border: 0;
			font-size: 12pt;
		}
		h3,
		.password {
			font-size: 18pt;
		}
	}
</style>
