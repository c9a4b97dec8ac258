// Responses of the API. `openapi.d.ts` is generated; API v2 and parts of the cluster's status have no schema.

import type * as Api from './openapi';

export type Session = Api.GetSessionResponse;

export type User = Api.User;

/** The server sends these optional fields of the document in every response. */
type Node = Api.Node & Required<Pick<Api.Node, 'user' | 'expiry' | 'preAuthKey' | 'lastSeen'>>;

export interface Machine extends Node {
  /** Absent if the key of the session is limited to users or tags. */
  device?: Device;
  /** Added by the console: the newest release in the tailnet, if the machine runs an older one. */
  newerRelease?: string;
}

export type Device = Api.Device & { clientConnectivity: Api.Connectivity; sshEnabled: boolean };

export type { AccessEnd, AccessEntry, AccessList, AuditRecord } from './openapi';

export interface ClusterStatus {
  replicaId: number;
  leader: number | null;
  term: number;
  committedIndex: number;
  /** Time of the cluster. */
  time: string;
  quorum: boolean;
  toleratedFailures: number;
  members: Member[];
  upgrade: { phase: string; featureLevel: number | null; safe: boolean; heldBy: string[]; next: string };
  warnings: string[];
  overriddenKeys?: string[];
}

export interface Member {
  id: number;
  name: string;
  addr: string;
  voter: boolean;
  nonVoting: boolean;
  leaving: boolean;
  reachable: boolean;
  appliedIndex: number | null;
  diskFreeBytes: number | null;
  certificate: { expiry: string; renewing: boolean } | null;
  announced: { version: string; regionId: number | null; streams: number; homes: number; drained: boolean } | null;
}

export type AuditPage = Api.ListAuditRecordsResponse;
