import { expect, it } from 'vitest';
import { newDiskAdvice, publicNameAdvice, settingText } from './installation';

it('changes a setting in the way that the machine was installed', () => {
	expect(settingText('system-service', 'CHUNK_DIRS', '/a b')).toBe("sudo kepler init --set CHUNK_DIRS='/a b'");
	expect(settingText('user-file', 'CHUNK_DIRS', '')).toBe("kepler init --user --set CHUNK_DIRS=''");
	expect(settingText('environment', 'CHUNK_DIRS', '/a "$b"')).toBe('CHUNK_DIRS: "/a \\"$$b\\""');
	expect(settingText(undefined, 'MDNS', 'on')).toBe('sudo kepler init --set MDNS=on');
});

it('names no command that a container refuses', () => {
	expect(publicNameAdvice('environment') + newDiskAdvice('environment')).not.toContain('kepler');
});
