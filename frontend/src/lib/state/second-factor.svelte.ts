/** What the forms that take a second factor's code share. */
import { ApiError, type NewSession } from '$lib/api';
import { session } from './session.svelte';

/** By kind of problem, for a `Submission`. */
export const CODE_MESSAGES = {
	'wrong-password': 'The password is wrong.',
	'wrong-code': 'This code is wrong.',
	'code-used': 'This code was already used. Enter the next one.',
	'clock-off': 'This code is for another time. Check your phone’s clock. If it is right, ask the administrator to check the store’s.',
	'recovery-needs-majority': 'Recovery codes do not work while a machine is off. Use the app, or try again later.',
	'second-factor-on': 'The second factor is already on. For new recovery codes, turn it off and on again.'
};

/** A sign-in by password, which asks for a code once the node requires one. */
export class PasswordSignIn {
	needsCode = $state(false);
	otp = $state('');

	/** False if the user must enter a code first. */
	async submit(credentials: Omit<NewSession, 'device'>): Promise<boolean> {
		try {
			await session.signInAs(credentials, this.otp);
			return true;
		} catch (error) {
			if (!(error instanceof ApiError && error.kind === 'code-required')) throw error;
			this.needsCode = true;
			return false;
		}
	}

	reset(): void {
		this.needsCode = false;
		this.otp = '';
	}
}
