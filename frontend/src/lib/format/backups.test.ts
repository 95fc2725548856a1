import { describe, expect, it } from 'vitest';
import type { BackupRestorePlan } from '$lib/api';
import { mismatches } from '$lib/api/schemas';
import { describeSettings, emptyTarget, machineOf, newPassword, restoreDestination, scheduleOf, toChange, toOptions, toTarget } from './backups';

describe('the target of a backup', () => {
	it.each([
		[' s3.example.com ', '/bucket/home/', 's3:https://s3.example.com/bucket/home'],
		['http://nas:9000/', 'bucket', 's3:http://nas:9000/bucket'],
		['s3:9000', 'bucket', 's3:https://s3:9000/bucket'],
		['s3:https://s3.example.com/bucket', '', 's3:https://s3.example.com/bucket'],
		['s3+vhost:https://s3.example.com', 'bucket', 's3+vhost:https://s3.example.com/bucket']
	])('takes the server %j and the bucket %j', (server, bucket, target) => {
		expect(toTarget({ ...emptyTarget('nas'), server, bucket }).target).toBe(target);
		expect(machineOf(target)).toBeNull();
	});

	it('has no credentials for a disk, even if some were typed', () => {
		expect(toTarget({ ...emptyTarget('s3'), kind: 'disk', folder: ' /mnt/usb ', secret: 'typed' })).toEqual({ target: 's3:/mnt/usb' });
		expect(machineOf('s3:/mnt/usb')).toBe('s3');
	});
});

describe('the schedule of a backup', () => {
	it('takes one folder on each line', () => {
		expect(toOptions({ ...scheduleOf(), excludes: '/Films/\n\n a, b \n' }).excludes).toEqual(['Films', 'a, b']);
	});

	it('resets an emptied field in a change', () => {
		const change = toChange(scheduleOf());
		expect(change).toMatchObject({ excludes: [], bytes_per_second: 0, sample_percent: 30 });
		expect(mismatches('BackupChange', change)).toEqual([]);
	});
});

it('makes a new password each time', () => {
	expect(newPassword()).toMatch(/^[0-9a-z]{5}(-[0-9a-z]{5}){4}$/);
	expect(newPassword()).not.toBe(newPassword());
});

it('keeps the slash that makes the destination of a restore a folder', () => {
	expect([' /Recovered/ ', 'a/b.txt', '/', ''].map(restoreDestination)).toEqual(['Recovered/', 'a/b.txt', null, null]);
});

it('promises only the people and settings that a restore adds', () => {
	const sentence = (new_users: number, has_new_settings: boolean) => describeSettings({ new_users, has_new_settings } as BackupRestorePlan);
	expect(sentence(0, false)).toMatch(/^People and settings stay as they are/);
	expect([sentence(2, true), sentence(1, false)]).toEqual(['It also brings back 2 people and the missing settings.', 'It also brings back 1 person.']);
});
