/** Short messages at the edge of the page: what happened, some with one thing to do, and what is being done. */

import { count } from '$lib/format/format';
import { shortName } from '$lib/format/names';
import { explain } from './explain';
import { work } from './work.svelte';

export interface Toast {
	id: number;
	/** `busy`: it is being done, and the message stays until that has ended. */
	tone: 'plain' | 'good' | 'bad' | 'busy';
	text: string;
	/** The name in the text, which a browser must not translate. */
	subject?: string;
	/** How far what is being done has come, of one. */
	share?: number;
	action?: { label: string; run: () => void };
	/** The action continues unfinished work, so the message stays until the user answers. */
	isRetry?: boolean;
}

const STAY_MS = 6_000;
/** For an error, or a message with a button. */
const STAY_LONG_MS = 15_000;
const MOST = 4;
/** What is done sooner than this is not said to be under way. */
const SOON_MS = 150;

/** Something that did not work, by the name of the file or folder. */
export interface Failure {
	name: string;
	error: unknown;
}

class Toasts {
	items = $state.raw<Toast[]>([]);
	#next = 1;

	show(text: string, tone: Toast['tone'] = 'plain', action?: Toast['action'], subject = ''): void {
		const toast: Toast = { id: this.#next++, tone, text, subject, ...(action ? { action } : {}) };
		const passing = this.items.filter((other) => other.tone !== 'busy' && !other.isRetry);
		const left = new Set(passing.slice(0, Math.max(0, passing.length + 1 - MOST)));
		this.items = [...this.items.filter((other) => !left.has(other)), toast];
		setTimeout(() => this.dismiss(toast.id), action || tone === 'bad' ? STAY_LONG_MS : STAY_MS);
	}

	offerRetry(text: string, run: () => void): void {
		this.items = [...this.items, { id: this.#next++, tone: 'bad', text, action: { label: 'Try again', run }, isRetry: true }];
	}

	/** Shows that something is being done, until it has ended; `act` may tell how far it is, as often as it likes. */
	async during<T>(text: string, act: (tell: (text: string, share?: number) => void) => Promise<T>, trashFolder?: string): Promise<T> {
		const id = this.#next++;
		let toast: Toast = { id, tone: 'busy', text };
		const show = () => (this.items = [...this.items.filter((other) => other.id !== id), toast]);
		const soon = setTimeout(show, SOON_MS);
		let shown = 0;
		const endJob = work.begin({ title: text.replace(/…$/, ''), trashFolder });
		try {
			return await act((text, share) => {
				toast = { id, tone: 'busy', text, ...(share === undefined ? {} : { share }) };
				const now = Date.now();
				if (now - shown < SOON_MS || !this.items.some((other) => other.id === id)) return;
				shown = now;
				this.items = this.items.map((other) => (other.id === id ? toast : other));
			});
		} finally {
			endJob();
			clearTimeout(soon);
			this.dismiss(id);
		}
	}

	/** Shows what went wrong. */
	fail(doing: string, error: unknown): void {
		this.show(`${doing}: ${explain(error)}`, 'bad');
	}

	/** Shows what went wrong with the first of many, and how many more there are. */
	failAll(doing: string, failures: Failure[]): void {
		for (const { name, error } of failures.slice(0, 2)) this.fail(`${doing} ${shortName(name)}`, error);
		if (failures.length > 2) this.show(`${doing}: ${count(failures.length - 2)} more did not work`, 'bad');
	}

	clear(): void {
		this.items = [];
	}

	dismiss(id: number): void {
		this.items = this.items.filter((toast) => toast.id !== id);
	}
}

export const toasts = new Toasts();
