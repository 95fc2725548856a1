/** What the forms that take a second factor's code share. */
import { goto } from '$app/navigation';
import { api, ApiError, type NewSession } from '$lib/api';
import { session } from './session.svelte';
import { toasts } from './toasts.svelte';

/** By kind of problem, for a `Submission`. */
export const CODE_MESSAGES = {
	'wrong-password': 'The password is wrong.',
	'code-required': 'Enter your second factor too.',
	'wrong-code': 'This code is wrong.',
	'code-used': 'This code was already used. Enter the next one.',
	'clock-off': 'This code is for another time. Check your phone’s clock. If it is right, ask the administrator to check the store’s.',
	'recovery-needs-majority': 'Recovery codes do not work while a machine is off. Use the app, or try again later.',
	'second-factor-on': 'The second factor is already on. For new recovery codes, turn it off and on again.'
};

/** A read-only sign-in could not set up a new factor. */
async function warnOfRemovedFactor(): Promise<void> {
	if ((await api.access.isTemporary()) || !(await api.secondFactors.wasRemovedByReset())) return;
	toasts.show('Your second factor was removed when all keys were reset.', 'bad', { label: 'Set it up', run: () => void goto('/account') });
}

/** A sign-in by password, which asks for a code once the node requires one. */
export class PasswordSignIn {
	needsCode = $state(false);
	otp = $state('');

	/** False if the user must enter a code first. */
	async submit(credentials: Omit<NewSession, 'device'>): Promise<boolean> {
		try {
			await session.signInAs(credentials, this.otp);
			// If this fails, the next sign-in asks again.
			if (!this.otp) warnOfRemovedFactor().catch(() => {});
			return true;
		} catch (error) {
			if (this.needsCode || !(error instanceof ApiError && error.kind === 'code-required')) throw error;
			this.needsCode = true;
			return false;
		}
	}

	reset(): void {
		this.needsCode = false;
		this.otp = '';
	}
}
