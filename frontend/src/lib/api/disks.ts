/** The disks of any machine. Both calls need admin permission on the whole store. */
import { post } from './client';
import { json } from './http';
import type { DiskRequest, DiskStatus, NodeDisks } from './types';

const path = (machine: string): string => `/v1/disks/${encodeURIComponent(machine)}`;

export const list = async (machine: string, signal?: AbortSignal): Promise<DiskStatus[]> => (await json<NodeDisks>(path(machine), { signal })).disks;

export const change = (machine: string, request: DiskRequest): Promise<NodeDisks> => post(path(machine), request);
