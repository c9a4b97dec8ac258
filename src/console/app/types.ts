// Responses of the API that many pages use. `api_types.js` generates `openapi.d.ts`.

import type * as Api from './openapi';

export type Session = Api.GetSessionResponse;

export type User = Api.User;

/** The server sends these optional fields of the document in every response. */
type Node = Api.Node & Required<Pick<Api.Node, 'user' | 'expiry' | 'preAuthKey' | 'lastSeen'>>;

export interface Machine extends Node {
  /** Absent if the key of the session is limited to users or tags. */
  device?: Device;
}

export type Device = Api.Device & { clientConnectivity: Api.Connectivity; sshEnabled: boolean };

export type { AccessEnd, AccessEntry, AccessList, AuditRecord, Member } from './openapi';

export type ClusterStatus = Api.GetClusterStatusResponse;

export type AuditPage = Api.ListAuditRecordsResponse;
