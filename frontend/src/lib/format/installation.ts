/** The commands that fit the way a machine was installed. One that has not said how is taken to have the package. */
import type { MachinePresence } from '$lib/api';
import { shellWord } from './names';

type SettingsSource = MachinePresence['settings_source'];

export const settingsSource = (machines: MachinePresence[], machine: string | null): SettingsSource => machines.find(({ id }) => id === machine)?.settings_source;

const command = (source: SettingsSource, verb: string): string => (source === 'user-file' ? `kepler ${verb} --user` : `sudo kepler ${verb}`);

/** The command that changes a setting, or its line in a compose file. */
export function settingText(source: SettingsSource, name: string, value: string): string {
	// Compose reads `$$` as a dollar sign.
	if (source === 'environment') return `${name}: ${JSON.stringify(value).replaceAll('$', () => '$$')}`;
	return `${command(source, 'init')} --set ${name}=${shellWord(value)}`;
}

export function publicNameAdvice(source: SettingsSource): string {
	if (source === 'environment') return 'set `ADVERTISE_ADDR` in its environment to your public name';
	return `run \`${command(source, 'init')} --address PUBLIC_NAME\` there`;
}

/** What lets a node write to a new disk. */
export function newDiskAdvice(source: SettingsSource): string {
	if (source === 'environment') return "give it to the node's user. A container then needs a restart";
	return `run \`${command(source, 'start')}\` there`;
}
