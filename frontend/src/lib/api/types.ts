/** The JSON of the HTTP API. `npm run check` generates the definitions from docs/openapi.json. */
import type { components } from '../../../generated/api';

type Schemas = components['schemas'];

export type Accepted = Schemas['Accepted'];
export type ChunkInfo = Schemas['ChunkInfo'];
export type Cluster = Schemas['Cluster'];
export type ClusterEvent = Schemas['Event'] | Schemas['Lagged'];
export type CreatedInvitation = Schemas['CreatedInvitation'];
export type CreatedKey = Schemas['CreatedKey'];
export type Durability = Schemas['Durability'];
export type Earlier = Schemas['Earlier'];
export type EarlierVersion = Schemas['EarlierVersion'];
export type FileEntry = Schemas['FileEntry'];
export type FolderLine = Schemas['FolderLine'];
export type Grant = Schemas['Grant'];
export type HandedOver = Schemas['HandedOver'];
export type Handover = Schemas['Handover'];
export type Health = Schemas['Health'];
export type HealthWord = Schemas['HealthStatus'];
export type KeyInfo = Schemas['KeyInfo'] & { has_password?: boolean };
export type KeyKind = Schemas['KeyKind'];
export type Keys = Schemas['Keys'];
export type Link = Schemas['Link'];
export type Listing = Schemas['Listing'];
export type Located = Schemas['Located'];
export type Me = Schemas['Me'];
export type Member = Schemas['MemberInfo'];
export type MemberStatus = Schemas['State'];
export type NewKey = Schemas['NewKey'];
export type NodeHealth = Schemas['NodeHealth'];
export type NodeStatus = Schemas['NodeStatus'];
export type Problem = Schemas['Problem'];
export type Quota = Schemas['Quota'];
export type Quotas = Schemas['Quotas'];
export type Receipt = Schemas['Receipt'];
export type Recent = Schemas['Recent'];
export type Right = Schemas['Right'];
export type Ring = Schemas['RingDump'];
export type StagedUpload = Schemas['Upload'];
export type StagedUploads = Schemas['Uploads'];
export type Stat = Schemas['Stat'];
export type UploadPart = Schemas['UploadPart'];
export type VersionInfo = Schemas['VersionInfo'];

export type EventKind = ClusterEvent['type'];

export type ArchiveLink = { url: string; files: number; bytes: number };
export type CreatedSignIn = { id: string; code: string; expires: string };
