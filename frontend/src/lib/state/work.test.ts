import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { api, Unreachable, type Receipt } from '$lib/api';
import { Submission } from './submission.svelte';
import { toasts } from './toasts.svelte';
import { undo, type Deleted } from './undo';
import { hasUnfinishedWork, signOutWarning } from './unsaved';
import { MAX_NOTES, WorkTracker } from './work.svelte';

beforeEach(() => {
	const values = new Map<string, string>();
	vi.stubGlobal('localStorage', { getItem: (key: string) => values.get(key) ?? null, setItem: values.set.bind(values), removeItem: values.delete.bind(values) });
	vi.useFakeTimers();
});

afterEach(() => {
	vi.useRealTimers();
	vi.unstubAllGlobals();
});

function openPage(caller: string): WorkTracker {
	const page = new WorkTracker();
	onTestFinished(page.start(caller));
	vi.runAllTimers();
	return page;
}

it('a form or a job is unfinished work until it ends, also by an error', async () => {
	const submitting = new Submission().run(() => Promise.reject(new Error('refused')));
	expect(hasUnfinishedWork()).toBe(true);
	await submitting;
	expect(hasUnfinishedWork()).toBe(false);
	await toasts.during('Moving Photos…', async () => expect(signOutWarning()).toBe('Signing out discards the rest of “Moving Photos”.'));
	expect(signOutWarning()).toBeNull();
});

it('the next page reports the latest unfinished jobs to their caller, until they are dismissed', () => {
	const first = new WorkTracker();
	const close = first.start('anna');
	for (let number = 0; number <= MAX_NOTES; number += 1) first.begin({ title: `Job ${number}` });
	close();
	expect(openPage('ben').interrupted).toEqual([]);
	const next = openPage('anna');
	expect(next.interrupted).toHaveLength(MAX_NOTES);
	for (const { id } of next.interrupted) next.dismiss(id);
	expect(openPage('anna').interrupted).toEqual([]);
});

it('a job that has ended or runs in another tab is not interrupted', async () => {
	const first = openPage('anna');
	await first.track({ title: 'Ended' }, async () => {});
	first.begin({ title: 'Running' });
	const second = openPage('anna');
	await vi.waitFor(() => expect(second.interrupted).toEqual([]), 60_000);
});

it('an Undo that lost its node keeps offering the rest', async () => {
	const copy = vi.spyOn(api, 'copy').mockResolvedValue({} as Receipt);
	copy.mockRejectedValueOnce(new Unreachable());
	await undo(['a', 'b'].map((name) => ({ name, etag: '"n.1.1"' }) as Deleted));
	vi.runAllTimers();
	expect(toasts.items.map(({ text }) => text)).toEqual(['1 entry could not be restored yet']);
	expect(hasUnfinishedWork()).toBe(true);
	toasts.items[0]?.action?.run();
	expect(copy.mock.calls.map(([, name]) => name)).toEqual(['a', 'b', 'a']);
});
